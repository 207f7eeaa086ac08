/** Like `spawn`, but can also run scripts such as npm on Windows. The package ships no types. */
declare module 'cross-spawn' {
  const spawn: typeof import('node:child_process').spawn;
  export = spawn;
}
