/**
 * Debounces errors from polled files. A poll may catch a file half written, or a new certificate before its key. An
 * error is therefore reported only if the next poll finds it again, and only once.
 */
export class LastingFault {
  #last: { readonly text: string; readonly isTold: boolean } | undefined;

  /** Records the error from a poll. Returns whether to report it. */
  isToTell(text: string): boolean {
    const isOld = this.#last?.text === text;
    const isDue = isOld && this.#last?.isTold === false;
    this.#last = { text, isTold: isOld };
    return isDue;
  }

  /** Clears the error. */
  end(): void {
    this.#last = undefined;
  }
}
