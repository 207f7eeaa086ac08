import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Scope } from '../../config/scope.js';
import {
  BASE_HEADERS,
  isRead,
  pairsOf,
  type RawHeaders,
  READ_METHODS,
  replyJson,
  replyMethodNotAllowed,
  replyRefusal,
} from '../../network/http/replies.js';
import type { RequestTarget } from '../../network/http/request-target.js';
import { OVERVIEW_PATH, PAGE_PATH } from '../calls/paths.js';
import { Backlogs } from '../status/backlogs.js';
import { ClusterOverview, type OverviewParts } from '../status/overview.js';
import { queueDetails } from '../status/queue-details.js';

interface PageAsset {
  readonly bytes: Buffer;
  readonly headers: RawHeaders;
}

/** Serves the cluster status page and its data. The page is loaded on first use. */
export class PageRoutes {
  readonly #parts: OverviewParts;
  readonly #backlogs: Backlogs;
  #page: Promise<PageAsset> | undefined;
  readonly #overview: ClusterOverview;

  constructor(parts: OverviewParts) {
    this.#parts = parts;
    this.#overview = new ClusterOverview(parts);
    this.#backlogs = new Backlogs(parts.core.clock, parts.core.jobs.copies);
    if (!parts.config.noPage) parts.core.store.observeReserved(this.#backlogs);
  }

  close(): void {
    this.#backlogs.stop();
  }

  /** The paths served in addition to the page itself. */
  get paths(): readonly string[] {
    return this.#parts.config.noPage ? [] : [OVERVIEW_PATH];
  }

  /** Returns true if the request is for the page or its data. */
  serves(req: IncomingMessage, path: string): boolean {
    if (this.#parts.config.noPage) return false;
    return path === OVERVIEW_PATH || (path === PAGE_PATH && isRead(req));
  }

  async handle(req: IncomingMessage, res: ServerResponse, { path, query }: RequestTarget, scope: Scope): Promise<void> {
    if (path === PAGE_PATH) return this.#sendPage(req, res);
    // Dropping Origin suppresses the CORS headers, so cross-origin pages can't read the response.
    delete req.headers.origin;
    if (!isRead(req)) return replyMethodNotAllowed(res, READ_METHODS);
    const name = new URLSearchParams(query).get('queue');
    const outside = name && scope.whyOutside({ names: 'queue' }, name);
    if (outside) return replyRefusal(res, 'out_of_scope', outside);
    const overview = await this.#overview.current(scope);
    const queue = name ? queueDetails(this.#parts.core.jobs, this.#backlogs, name) : undefined;
    replyJson(res, 200, { ...overview, queue });
  }

  async #sendPage(req: IncomingMessage, res: ServerResponse): Promise<void> {
    this.#page ??= loadPage();
    const { bytes, headers } = await this.#page;
    if (res.headersSent || res.destroyed) return;
    res.writeHead(200, [...headers]);
    res.end(req.method === 'HEAD' ? undefined : bytes);
  }
}

/** Returns true if the request looks like a browser navigation. */
export function wantsHtml({ headers }: IncomingMessage): boolean {
  return headers.accept?.includes('text/html') ?? false;
}

async function loadPage(): Promise<PageAsset> {
  const { PAGE_HTML: html } = await import('./page-html.js');
  const bytes = Buffer.from(html);
  const policy = [
    "default-src 'none'",
    `script-src ${hashOf(html, 'script')}`,
    `style-src ${hashOf(html, 'style')}`,
    'img-src data:',
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // Makes the browser refuse to parse strings as HTML.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ];
  const kept = pairsOf(BASE_HEADERS).filter(([name]) => name !== 'Content-Security-Policy');
  const headers = [
    ...kept.flat(),
    ...['Content-Security-Policy', policy.join('; ')],
    ...['Content-Type', 'text/html; charset=utf-8'],
    ...['Content-Length', String(bytes.byteLength)],
    ...['Vary', 'Accept'],
  ];
  return { bytes, headers };
}

/** Returns the CSP hash of the element's content. The page must contain exactly one such element. */
function hashOf(html: string, element: string): string {
  const [, content = ''] = new RegExp(`<${element}>(.*?)</${element}>`, 's').exec(html) ?? [];
  return `'sha256-${createHash('sha256').update(content).digest('base64')}'`;
}
