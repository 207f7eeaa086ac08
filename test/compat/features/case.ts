import type { Cluster } from './cluster.js';

interface Expected {
  /** What a current node does if it uses the feature. */
  readonly name: string;
  /** The observation beside a peer that is one version too old. */
  readonly unused: unknown;
  /** The observation beside a peer that has exactly the feature's version. */
  readonly used: unknown;
}

/** Runs twice, each time in a new cluster. */
export interface PeerCase extends Expected {
  observe(version: number): Promise<unknown>;
}

/**
 * For a feature that every member must have. One cluster is observed three times: with an earlier `peer`, after that
 * peer's upgrade, and after another earlier node has joined.
 */
export interface EnclaveCase extends Expected {
  /** The default is a cluster of `n1` and `peer`. */
  start?(version: number): Promise<Cluster>;
  /** @param key differs for each observation */
  observeIn(cluster: Cluster, key: string): Promise<unknown>;
}

export type Case = PeerCase | EnclaveCase;
