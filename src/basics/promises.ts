interface Resolvable<T> {
  readonly promise: Promise<T>;
  readonly resolve: (value: T) => void;
}

/** Like `Promise.withResolvers`, which Node.js 20 lacks. */
export function resolvable<T = void>(): Resolvable<T> {
  let resolve!: (value: T) => void;
  const promise = new Promise<T>((settle) => {
    resolve = settle;
  });
  return { promise, resolve };
}
