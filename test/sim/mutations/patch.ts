type Arguments<Member> = Member extends (...args: infer Args) => unknown ? Args : never;
type Result<Member> = Member extends (...args: never[]) => infer Returned ? Returned : never;

/** Injects a bug and returns a function that removes it. */
export type Plant = () => () => void;

/** Replaces a method on all instances of a class. `sound` is the original method. */
export function method<Type extends object, Name extends keyof Type>(
  { prototype }: { readonly prototype: Type },
  name: Name,
  broken: (
    self: Type,
    sound: (...args: Arguments<Type[Name]>) => Result<Type[Name]>,
    ...args: Arguments<Type[Name]>
  ) => Result<Type[Name]>,
): Plant {
  return redefined(prototype, name, ({ value }) => ({
    value(this: Type, ...args: Arguments<Type[Name]>) {
      return broken(this, (...given) => Reflect.apply(value, this, given), ...args);
    },
  }));
}

/** Replaces a getter on all instances of a class. */
export function getter<Type extends object, Name extends keyof Type>(
  { prototype }: { readonly prototype: Type },
  name: Name,
  broken: (self: Type, sound: Type[Name]) => Type[Name],
): Plant {
  return redefined(prototype, name, ({ get }) => ({
    get(this: Type) {
      return broken(this, get?.call(this));
    },
  }));
}

/** Combines two bugs, for behaviour that is protected by two independent rules. */
export function both(first: Plant, second: Plant): Plant {
  return () => {
    const remedies = [second(), first()];
    return () => {
      for (const remedy of remedies) remedy();
    };
  };
}

function redefined(
  prototype: object,
  name: PropertyKey,
  changed: (sound: PropertyDescriptor) => PropertyDescriptor,
): Plant {
  return () => {
    const sound = Object.getOwnPropertyDescriptor(prototype, name);
    if (sound === undefined) throw new Error(`${String(name)} is not an own property of the prototype`);
    Object.defineProperty(prototype, name, { ...sound, ...changed(sound) });
    return () => void Object.defineProperty(prototype, name, sound);
  };
}

/** A deliberate bug, with the invariant and scenario that should catch it. */
export interface Mutation {
  /** A hyphenated description of the bug. Pass it to `--only`. */
  readonly name: string;
  readonly caughtBy: string;
  readonly scenario: string;
  /** A seed that is known to expose the bug. It is tried first. Defaults to 1. */
  readonly seed?: number;
  readonly plant: Plant;
}
