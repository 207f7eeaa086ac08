/** A quoted command that asks a running node, and doesn't say which yet. */
const COMMAND = /"(repram-node (?:begin|du|group|merge|next|nodes|status)\b(?![^"]*--url)[^"]*)"/g;

/** Adds `--url` to the commands in a text. Without it, they would go to the default node. */
export function withUrl(text: string, url: string | undefined): string {
  if (url === undefined) return text;
  return text.replace(COMMAND, (_, command) => `"${command} --url ${shellWord(url)}"`);
}

/** Rewords another node's report, so that nobody runs its commands on the node that quotes it. */
export function quotedFrom(text: string, id: string, url: string): string {
  return withUrl(text, url).replaceAll('" on this node', () => `" on ${id}`);
}

function shellWord(url: string): string {
  return /^[\w.,:/-]+$/.test(url) ? url : `'${url.replaceAll("'", '%27')}'`;
}
