import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { jsonReply, type Reply } from '../../network/http/replies.js';
import { checkScope } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import { Backlogs } from '../status/backlogs.js';
import { ClusterOverview, type OverviewParts } from '../status/overview.js';
import { queueDetails } from '../status/queue-details.js';

/** Serves the cluster status page and its data. The page is loaded on first use. */
export class PageRoutes {
  readonly #parts: OverviewParts;
  readonly #backlogs: Backlogs;
  #page: Promise<Reply> | undefined;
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

  html(): Promise<Reply> {
    this.#page ??= loadPage();
    return this.#page;
  }

  async overview({ query, scope }: RouteRequest): Promise<Reply> {
    const name = new URLSearchParams(query).get('queue');
    if (name) checkScope(scope, { names: 'queue' }, name);
    const overview = await this.#overview.current(scope);
    const queue = name ? queueDetails(this.#parts.core.jobs, this.#backlogs, name) : undefined;
    return jsonReply(200, { ...overview, queue });
  }
}

/** Returns true if the request looks like a browser navigation. */
export function wantsHtml({ headers }: IncomingMessage): boolean {
  return headers.accept?.includes('text/html') ?? false;
}

async function loadPage(): Promise<Reply> {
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
  const headers = {
    'Content-Security-Policy': policy.join('; '),
    'Content-Type': 'text/html; charset=utf-8',
    'Content-Length': bytes.byteLength,
    Vary: 'Accept',
  };
  // The page replaces the common Content-Security-Policy with its own.
  return { respond: (res) => void res.writeHead(200, headers).end(res.req.method === 'HEAD' ? undefined : bytes) };
}

/** Returns the CSP hash of the element's content. The page must contain exactly one such element. */
function hashOf(html: string, element: string): string {
  const [, content = ''] = new RegExp(`<${element}>(.*?)</${element}>`, 's').exec(html) ?? [];
  return `'sha256-${createHash('sha256').update(content).digest('base64')}'`;
}
