import { readFileSync } from 'node:fs';
import { parseAllDocuments } from 'yaml';

/** Parses all documents in a file as YAML 1.1, like Compose and Kubernetes do: `<<` merges and 0440 is octal. */
export function documentsOf<T>(path: string): readonly T[] {
  return parseAllDocuments(readFileSync(path, 'utf8'), { version: '1.1' }).map((document) => document.toJS() as T);
}

export function documentOf<T>(path: string): T {
  const [document] = documentsOf<T>(path);
  if (document === undefined) throw new Error(`${path} is empty`);
  return document;
}
