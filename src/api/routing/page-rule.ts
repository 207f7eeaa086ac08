// Decides which web pages may use a route that asks for no credentials, and what would let the others in.

import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { withoutBrackets } from '../../basics/address.js';
import { originOf } from '../../config/origin-list.js';
import { mayBeBrowser } from '../../network/http/admin-access.js';
import { quoted } from '../../runtime/text.js';

export interface PageSettings {
  readonly origins: readonly string[];
  /** The host names under which a browser may use the node, besides IP addresses and `localhost`. */
  readonly names: ReadonlySet<string>;
}

export interface ForeignPage {
  readonly fault: string;
  /** If false, it is the node's own page under an unknown host name. */
  readonly isOtherSite: boolean;
  /** Whether `--allow-origin` can name the page. */
  readonly canBeNamed: boolean;
}

/** Returns `undefined` unless the request comes from a page that the operator hasn't let in. */
export function foreignPageOf(headers: IncomingHttpHeaders, { origins, names }: PageSettings): ForeignPage | undefined {
  if (!mayBeBrowser((name) => headers[name])) return undefined;
  const { host = '', origin, referer = '', 'sec-fetch-site': site = 'none' } = headers;
  // Local files send `null`, but so does any site's sandboxed frame.
  if (origins.includes('*') && origin !== 'null') return undefined;
  // No page can cause such a request. Electron apps send it.
  if (origin === undefined && headers['sec-fetch-site'] === 'none') return undefined;
  const page = URL.parse(origin ?? referer);
  const pageOrigin = page === null ? undefined : `${page.protocol}//${page.host}`;
  // A page that is let in may use any name.
  if (origins.some((allowed) => allowed === pageOrigin) || isLocalName(page?.hostname ?? '')) return undefined;
  const isOwnPage =
    origin === undefined ? site === 'none' || site === 'same-origin' : page?.host === host.toLowerCase();
  if (isOwnPage) return pageUnderUnknownName(host, names);
  const fault = `Site not allowed: the page is at ${quoted(origin ?? pageOrigin ?? 'another site')}`;
  return { fault, isOtherSite: true, canBeNamed: pageOrigin !== undefined && originOf(pageOrigin) === pageOrigin };
}

/** A page can point its own host name at this address (DNS rebinding), and then has the same origin. */
function pageUnderUnknownName(host: string, names: ReadonlySet<string>): ForeignPage | undefined {
  const name = URL.parse(`http://${host}`)?.hostname ?? '';
  if (isLocalName(name) || isIP(withoutBrackets(name)) > 0 || names.has(name)) return undefined;
  const fault = `Host name not allowed: this node doesn't know the name ${quoted(name)}`;
  return { fault, isOtherSite: false, canBeNamed: true };
}

/** Names under `localhost` are loopback too (RFC 6761 section 6.3). */
function isLocalName(name: string): boolean {
  return /(^|\.)localhost$|^127(\.\d+){3}$|^\[::1\]$/.test(name);
}
