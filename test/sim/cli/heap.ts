/** Simulations create many short-lived objects. A larger young generation saves about 7 % of the CPU time. */
export const HEAP_FLAGS: readonly string[] = ['--min-semi-space-size=32', '--max-semi-space-size=32'];
