import type { Ports } from '../../ports/ports.js';
import type { Peers } from '../peers/peers.js';
import type { HelperProbes } from './indirect-probes.js';
import type { DetectorTiming, LocalHealth } from './timing.js';
import type { UpdateSender } from './update-sender.js';

/** What the classes that probe and judge members share. */
export interface ProbeParts extends Pick<Ports, 'clock' | 'rng'> {
  readonly timing: DetectorTiming;
  readonly peers: Peers;
  readonly members: Peers['members'];
  readonly health: LocalHealth;
  readonly indirect: HelperProbes;
  readonly updates: Pick<UpdateSender, 'along' | 'accuse'>;
}
