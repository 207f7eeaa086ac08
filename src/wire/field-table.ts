import { isJsonObject, type JsonObject } from './fields.js';

// Declares how a message's properties map to the fields of a CBOR map. One declaration serves both directions.

/** What to add to the times in a received message to get local time. */
export interface Shift {
  /** An entry with a minute left on the sender also has a minute left here, regardless of clock skew. */
  readonly entryMs: number;
  /**
   * A decision's lifetime starts when the message arrives, regardless of transit time. So a claim never expires on a
   * voter before it expires for its holder.
   */
  readonly decidedMs: number;
}

/** Thrown by `Field.read`. The message is the field's name. */
export class InvalidField extends Error {}

/** Maps one property to one or more fields. */
export interface Field<T> {
  readonly write: (value: T, map: Record<string, unknown>) => void;
  readonly read: (map: JsonObject, shift: Shift) => T;
}

/** Maps all properties of an object. As a `Field`, it puts them beside its parent's fields. */
export interface Table<T> extends Field<T> {
  readonly read: (map: JsonObject, shift: Shift, into?: object) => T;
}

/** Returns `undefined` if the value is invalid. */
export type Parser<T> = (value: unknown, shift: Shift) => T | undefined;

/** @param format returns what to send for a value. By default, that's the value itself */
export function required<T>(name: string, parse: Parser<T>, format?: (value: T) => unknown): Field<T> {
  return {
    write: (value, map) => {
      map[name] = format ? format(value) : value;
    },
    read: (map, shift) => parse(map[name], shift) ?? invalid(name),
  };
}

export function optional<T>(name: string, parse: Parser<T>, format?: (value: T) => unknown): Field<T | undefined> {
  return ifHas(name, required(name, parse, format));
}

/** Makes a field or table optional. It is present if the map has `name`. */
export function ifHas<T>(name: string, { write, read }: Field<T>): Field<T | undefined> {
  return {
    write: (value, map) => value !== undefined && write(value, map),
    read: (map, shift) => (map[name] === undefined ? undefined : read(map, shift)),
  };
}

/** Reads as `fallback` if the field is absent. */
export function orElse<T>(field: Field<T | undefined>, fallback: T): Field<T> {
  return { write: field.write, read: (map, shift) => field.read(map, shift) ?? fallback };
}

/** A boolean that is false if it is absent. */
export function boolean(name: string): Field<boolean> {
  const field = optional(name, (value) => (typeof value === 'boolean' ? value : undefined));
  return orElse(field, false);
}

/** Like `boolean`, but reads as `undefined` unless it is true. */
export function flag<T extends boolean = true>(name: string): Field<T | undefined> {
  const { write, read } = boolean(name) as Field<boolean | undefined>;
  return { write, read: (map, shift) => (read(map, shift) || undefined) as T | undefined };
}

/** Every property needs a field, so the build fails if a new property has none. Unknown fields are ignored. */
export function table<T>(fields: NoInfer<{ readonly [Name in keyof Required<T>]: Field<T[Name]> }>): Table<T> {
  const rows = Object.entries<Field<unknown>>(fields as never).map(([name, { write, read }]) => ({
    name,
    write,
    read,
  }));
  return {
    write: (message, map) => {
      for (const { name, write } of rows) write((message as JsonObject)[name], map);
    },
    read: (map, shift, into = {}) => {
      for (const { name, read } of rows) {
        const value = read(map, shift);
        if (value !== undefined) (into as Record<string, unknown>)[name] = value;
      }
      return into as T;
    },
  };
}

/** Returns the parser and the format for an object that is sent as a map of its own. */
export function nested<T>({ write, read }: Table<T>): readonly [Parser<T>, (value: T) => JsonObject] {
  const format = (value: T): JsonObject => {
    const map = {};
    write(value, map);
    return map;
  };
  return [(value, shift) => (isJsonObject(value) ? read(value, shift) : undefined), format];
}

export function invalid(name: string): never {
  throw new InvalidField(name);
}
