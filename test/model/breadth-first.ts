export type Step<State> = readonly [label: string, next: State];

export interface Model<State> {
  steps(state: State): Iterable<Step<State>>;
  faultOf(state: State): string | undefined;
}

export interface Finding {
  readonly fault: string | undefined;
  readonly states: number;
}

interface Trail<State> {
  readonly state: State;
  readonly label: string;
  readonly before: Trail<State> | undefined;
}

function storyOf<State>({ label, before }: Trail<State>): string {
  return before === undefined ? label : `${storyOf(before)}; ${label}`;
}

/** Searches breadth first, so a fault comes with one of its shortest stories. */
export function exploreAll<State>(first: Step<State>, model: Model<State>, nameOf: (state: State) => string): Finding {
  const seen = new Set<string>();
  let trails: Trail<State>[] = [{ label: first[0], state: first[1], before: undefined }];
  while (trails.length > 0) {
    const broken = trails.find(({ state }) => model.faultOf(state));
    if (broken) return { fault: `${storyOf(broken)}; ${model.faultOf(broken.state)}`, states: seen.size };
    trails = trails.flatMap((before) =>
      [...model.steps(before.state)]
        .filter(([, state]) => seen.size < seen.add(nameOf(state)).size)
        .map(([label, state]) => ({ state, label, before })),
    );
  }
  return { fault: undefined, states: seen.size };
}

/** Returns every way to choose `size` of the items. */
export function groupsOf<Item>([first, ...rest]: readonly Item[], size: number): readonly (readonly Item[])[] {
  if (size === 0) return [[]];
  if (first === undefined) return [];
  return [...groupsOf(rest, size - 1).map((group) => [first, ...group]), ...groupsOf(rest, size)];
}
