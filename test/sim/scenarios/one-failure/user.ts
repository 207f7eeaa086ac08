import type { Seat } from '../cluster.js';
import { type Ended, timed } from '../programs/history.js';
import { Program } from '../programs/program.js';
import type { Fleet } from './fleet.js';
import { PROMISES } from './promises.js';

/** A program that knows either only its own node, or several nodes. With several, no call may throw. */
export class User extends Program {
  readonly fleet: Fleet;
  /** Whether the current client has warned of anything. */
  isWarned = false;

  constructor(fleet: Fleet, name: string, seat?: Seat) {
    super(fleet.cluster, name);
    this.fleet = fleet;
    this.onlySeat = seat;
    this.expectsSuccess = seat === undefined;
    // A wrong clock would be a second failure.
    this.wall.offsetMs = 0;
    this.onWarning = (message) => {
      this.isWarned = true;
      this.world.note('call', `${name} is warned: ${message}`);
    };
  }

  /** Replaces the client. A user without a node of its own tries `first` first, and then the members. */
  reconnect(first: Seat): void {
    const others = this.fleet.members.filter((seat) => seat !== first);
    this.client = this.connect(this.onlySeat ? [this.onlySeat] : [first, ...others]);
    this.isWarned = false;
  }

  /** Like `timed`, but also checks that only a failed node is out of room. */
  call<Result>(name: string, call: () => Promise<Result>): Promise<Ended<Result>> {
    const isExcused = this.#mayLackRoom;
    return timed(this, name, () =>
      call().catch((error) => {
        if (error instanceof this.code.errors.Full && !isExcused && !this.#mayLackRoom)
          this.world.violated(PROMISES.room, `${this.name} ${name} got 507. ${this.#storage}`);
        throw error;
      }),
    );
  }

  /** A call through a laptop is as on its parent, which may be the full member. */
  get #mayLackRoom(): boolean {
    const { victim, sleeper, members, isFull } = this.fleet;
    const seat = this.onlySeat;
    if (seat === undefined) return false;
    if (seat === victim || (seat === sleeper && this.fleet.isCutOff(seat))) return true;
    return isFull && members.includes(victim as Seat) && !members.includes(seat);
  }

  get #storage(): string {
    const member = this.fleet.members.find((seat) => seat !== this.fleet.victim)?.node;
    return `${member?.id} stores ${JSON.stringify(member?.core.store.bytesByKind)}`;
  }
}
