import { distance } from 'fastest-levenshtein';

const MAX_SUGGESTIONS = 3;

function words(name: string): string[] {
  return name.toLowerCase().split(/[-_]+/);
}

/**
 * Suggests known names for a misspelled `name`. Prefers names within a small edit distance, then names that contain all
 * its words (`port` suggests `http_port` and `gossip_port`).
 */
export function similarNames(name: string, known: readonly string[]): readonly string[] {
  // Limit the work, which grows with the product of the two lengths.
  if (name.length > 64) return [];
  const wanted = name.toLowerCase();
  const allowance = Math.max(1, Math.floor(wanted.length / 3));
  const near = known
    .map((candidate) => ({ candidate, edits: distance(wanted, candidate.toLowerCase()) }))
    .filter(({ edits }) => edits <= allowance)
    .sort((a, b) => a.edits - b.edits);
  const nearest = near[0];
  if (nearest !== undefined) {
    return near
      .filter(({ edits }) => edits === nearest.edits)
      .map(({ candidate }) => candidate)
      .slice(0, MAX_SUGGESTIONS);
  }
  const parts = words(name);
  return known.filter((candidate) => parts.every((part) => words(candidate).includes(part))).slice(0, MAX_SUGGESTIONS);
}

/** Whether `name` is at most two typos away from one of the upper-case `variables`, but is none of them. */
export function isNearMiss(name: string, variables: readonly string[]): boolean {
  return !variables.includes(name) && variables.some((variable) => distance(name.toUpperCase(), variable) <= 2);
}

/** Returns `; did you mean X or Y?`, or an empty string if nothing is similar. */
export function didYouMean(name: string, known: readonly string[]): string {
  const names = similarNames(name, known);
  return names.length === 0 ? '' : `; did you mean ${names.join(' or ')}?`;
}
