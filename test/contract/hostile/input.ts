/**
 * One input and the node's expected reaction. `expect` is the status of the first response, `closed` if the node closes
 * the connection without responding, or `abandoned` if the sender disconnects before a response is possible.
 */
export interface HostileInput {
  readonly name: string;
  readonly bytes: string | Uint8Array;
  readonly expect: number | 'closed' | 'abandoned';
  /** The sender half-closes the connection after the last byte. */
  readonly halfClose?: true;
}

/** Builds a request verbatim, without validation. Adds a Host header unless `headers` has one. */
export function requestText(method: string, target: string, headers: readonly string[] = [], body = ''): string {
  const host = headers.some((header) => /^host:/i.test(header)) ? [] : ['Host: node'];
  return [`${method} ${target} HTTP/1.1`, ...host, ...headers, '', body].join('\r\n');
}

/** Builds a request with a Content-Length header. */
export function requestBytes(
  method: string,
  target: string,
  body: string | Uint8Array,
  headers: readonly string[] = [],
): Uint8Array {
  const bytes = typeof body === 'string' ? Buffer.from(body) : body;
  const head = requestText(method, target, [...headers, `Content-Length: ${bytes.byteLength}`]);
  return Buffer.concat([Buffer.from(head, 'latin1'), bytes]);
}

/** Builds several inputs with the same expected result. */
export function each<Shape>(
  shapes: readonly Shape[],
  expect: HostileInput['expect'],
  make: (shape: Shape) => Pick<HostileInput, 'name' | 'bytes'>,
): HostileInput[] {
  return shapes.map((shape) => ({ ...make(shape), expect }));
}
