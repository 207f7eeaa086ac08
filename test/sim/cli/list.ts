import { CATALOGUE } from '../scenarios/catalogue.js';
import { DESCRIPTIONS } from '../scenarios/descriptions.js';

/** Lists all scenarios with their summaries, or describes the named one in full. */
export function listScenarios(only: string | undefined): string {
  const listed = [...CATALOGUE.values()].filter(({ name }) => only === undefined || name === only);
  const width = Math.max(...listed.map(({ name }) => name.length));
  const summaries = listed.map(({ name, summary }) => `${name.padEnd(width)}  ${summary}\n`);
  const descriptions = DESCRIPTIONS.filter(({ scenarios }) => only !== undefined && scenarios.includes(only));
  return [...summaries, ...descriptions.map(({ text }) => text)].join('');
}
