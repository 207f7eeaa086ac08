/** A shell command that does nothing for a minute, like `sleep 60`, but needs only Node.js. It has no single quotes. */
export const IDLE: string = `"${process.execPath}" -e "setTimeout(() => {}, 60000)"`;
