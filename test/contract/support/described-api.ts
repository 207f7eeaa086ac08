import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect } from 'vitest';
import { ask, json } from './ask.js';
import type { RawAnswer } from './raw-connection.js';

/** Inputs that override or extend the examples in the OpenAPI description. */
export interface Given {
  /** Path, query and header parameters, by name. */
  readonly with?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  /** Complete header lines that aren't in the description. */
  readonly headers?: readonly string[];
}

const METHODS = ['get', 'head', 'put', 'post', 'patch', 'delete'];

/** Validators for the `format` keywords in the description. */
const FORMATS = {
  binary: true,
  'date-time': (text: string) => /^\d{4}-\d\d-\d\dT.*Z$/.test(text) && !Number.isNaN(Date.parse(text)),
  'uri-reference': (text: string) => URL.canParse(text, 'http://node'),
};

/** The base URI that `$ref`s are resolved against. */
const ROOT = 'api:/description';

/**
 * Builds requests from a node's OpenAPI description and validates the responses against it. Also tracks which described
 * responses were never seen.
 */
export class DescribedApi {
  readonly description;
  /** All operations, each with its `path` and `method` added. */
  readonly calls;
  /** The response headers seen so far, by operation and status. */
  readonly #seen = new Map<string, Set<string>>();
  readonly #ajv = new Ajv2020({ allErrors: true, allowUnionTypes: true, formats: FORMATS });

  constructor(description) {
    this.description = closed(description);
    const { paths, components } = this.description;
    this.#ajv.addVocabulary(['components']);
    this.#ajv.addSchema({ $id: ROOT, components: { schemas: components.schemas } });
    this.calls = Object.entries(paths).flatMap(([path, item]) =>
      METHODS.filter((method) => method in item).map((method) => ({ ...item[method], path, method })),
    );
  }

  static async of(port: number, headers: readonly string[] = []): Promise<DescribedApi> {
    return new DescribedApi(json(await ask(port, 'GET', '/v1/openapi.json', { headers })));
  }

  /** Described responses and headers that haven't been seen yet. */
  get unseen(): string[] {
    return this.calls.flatMap(({ operationId: id, responses }) =>
      Object.entries(responses).flatMap(([status, response]) => {
        const headers = this.#seen.get(`${id} ${status}`);
        if (headers === undefined) return [`${id} ${status}`];
        const missing = Object.keys(this.#resolve(response).headers ?? {}).filter((name) => !headers.has(name));
        return missing.map((name) => `${id} ${status} ${name}`);
      }),
    );
  }

  /** Makes a call, asserts that the response has this status and matches the description, and returns it. */
  async call(port: number, id: string, status: number, given: Given = {}): Promise<RawAnswer> {
    const call = this.#callOf(id);
    const { target, headers } = requestOf(call, given.with ?? {});
    const answer = await ask(port, call.method.toUpperCase(), target, {
      headers: ['Host: localhost', ...headers, ...(given.headers ?? [])],
      body: given.body ?? exampleBody(call),
    });
    expect(answer.status, `${id}: ${answer.body.toString('utf8', 0, 200)}`).toBe(status);
    this.#compare(call, answer);
    return answer;
  }

  /** Validates a stream event against the operation's schema. */
  expectEvent(id: string, event: unknown): void {
    const { schema } = this.#callOf(id).responses[200].content['text/event-stream'];
    this.#expectValid(schema.contentSchema.items, event, id);
  }

  #callOf(id: string) {
    const call = this.calls.find(({ operationId }) => operationId === id);
    if (call === undefined) throw new Error(`${id} is not described`);
    return call;
  }

  #compare({ operationId: id, method, responses }, { status, headers, body }: RawAnswer): void {
    const where = `${id} ${status}`;
    expect(Object.keys(responses), id).toContain(String(status));
    const response = this.#resolve(responses[status]);
    const seen = this.#seen.get(where) ?? new Set();
    this.#seen.set(where, seen);
    for (const [name, { schema }] of Object.entries(this.description.components.headers)) {
      const text = headers[name.toLowerCase()];
      if (text === undefined) continue;
      expect(Object.keys(response.headers ?? {}), where).toContain(name);
      this.#expectValid(schema, schema.type === 'integer' ? Number(text) : text, `${where} ${name}`);
      seen.add(name);
    }
    if (method === 'head') return;
    if (response.content === undefined) return expect(body, where).toHaveLength(0);
    const type = headers['content-type']?.replace(/;.*/, '') ?? '';
    expect(Object.keys(response.content), where).toContain(type);
    const value = type === 'application/json' ? JSON.parse(body.toString()) : body.toString();
    this.#expectValid(response.content[type].schema, value, where);
  }

  #expectValid(schema, value: unknown, where: string): void {
    const validate = this.#ajv.compile(schema);
    validate(value);
    expect(validate.errors ?? [], `${where}: ${JSON.stringify(value).slice(0, 1000)}`).toEqual([]);
  }

  #resolve(part) {
    if (part.$ref === undefined) return part;
    const names = part.$ref.slice(`${ROOT}#/`.length).split('/');
    return names.reduce((found, name) => found[name], this.description);
  }
}

/** Builds the target and headers for a call. Path parameters default to their examples. */
function requestOf({ operationId, path, parameters = [] }, given: Readonly<Record<string, string>>) {
  const known = parameters.map(({ name }) => name);
  for (const name of Object.keys(given)) expect(known, operationId).toContain(name);
  const query = new URLSearchParams();
  const headers: string[] = [];
  let target = path;
  for (const { name, in: place, example } of parameters) {
    const value = given[name];
    if (place === 'path') target = target.replace(`{${name}}`, encodeURIComponent(value ?? example));
    else if (value !== undefined && place === 'query') query.set(name, value);
    else if (value !== undefined) headers.push(`${name}: ${value}`);
  }
  return { target: query.size > 0 ? `${target}?${query}` : target, headers };
}

function exampleBody({ requestBody = { content: {} } }): string {
  const { example = '' } = Object.values(requestBody.content).find((type) => 'example' in type) ?? {};
  return typeof example === 'string' ? example : JSON.stringify(example);
}

/**
 * Copies the description and forbids additional properties, so that any undescribed field fails validation. Also makes
 * every `$ref` absolute.
 */
function closed(part) {
  if (Array.isArray(part)) return part.map(closed);
  if (part === null || typeof part !== 'object') return part;
  if (typeof part.$ref === 'string') return { ...part, $ref: ROOT + part.$ref };
  const parts = Object.fromEntries(Object.entries(part).map(([name, value]) => [name, closed(value)]));
  const isObject = part.type === 'object' && part.properties !== undefined;
  return isObject ? { additionalProperties: false, ...parts } : parts;
}
