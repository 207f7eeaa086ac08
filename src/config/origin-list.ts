import { parseList, type ValueType } from './value-types.js';

/** Websites, in the form of a browser's Origin header. */
export const originList: ValueType<readonly string[]> = {
  placeholder: 'origin,…',
  allowed: 'comma-separated origins without a path, such as https://app.example.org, or * for all',
  parse: (text) => parseList(text, Number.POSITIVE_INFINITY, 'an origin', originOf),
  isList: true,
};

/** `URL.origin` would be "null" for a browser extension. */
export function originOf(text: string): string | undefined {
  if (text === '*') return text;
  if (!/^[\w+.-]+:\/\/[^/\\?#@*]+\/?$/.test(text) || !URL.canParse(text)) return undefined;
  const { protocol, host } = new URL(text);
  return `${protocol}//${host}`;
}
