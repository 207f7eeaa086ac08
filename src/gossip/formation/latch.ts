/** A promise that its owner resolves, like `Promise.withResolvers` in Node.js 22. */
export class Latch {
  open: () => void = () => undefined;
  readonly opened: Promise<void> = new Promise((resolve) => {
    this.open = resolve;
  });
}
