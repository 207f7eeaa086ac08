/**
 * Debounces errors from polled files. A file may be half written, or only one of a pair may be updated yet. An error is
 * therefore reported once, and only if the next poll finds it again.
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
