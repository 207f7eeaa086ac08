import type { GroupPlan, GroupReport, Groups } from '../../src/operations/healing/cluster-groups.js';

/** Builds a report in which two of three managers are up. */
export function groupReport(name: string, parts: Partial<GroupReport> = {}): GroupReport {
  return {
    name,
    size: 3,
    quorum: 2,
    leader: 'L1',
    isPaused: false,
    isNew: false,
    members: [
      { logicalId: 'L1', nodeId: 'a', state: 'alive' },
      { logicalId: 'L2', nodeId: 'b', state: 'suspect' },
      { logicalId: 'L3', nodeId: undefined, state: 'missing' },
    ],
    ...parts,
  };
}

/** A fake that returns the group reports set by the test, and records pause and resume requests. */
export class ScriptedGroups implements Groups {
  reports: readonly GroupReport[] = [];
  starts: GroupPlan['starts'] = [];
  readonly asked: string[] = [];

  all(): readonly GroupReport[] {
    return this.reports;
  }

  plan(name: string): GroupPlan | undefined {
    return this.#knows(name) ? { name, detail: '2 of 3 managers live', starts: this.starts } : undefined;
  }

  healingOf(): undefined {
    return undefined;
  }

  pause(name: string): Promise<boolean> {
    return this.#order('pause', name, true);
  }

  resume(name: string): Promise<boolean> {
    return this.#order('resume', name, false);
  }

  #knows(name: string): boolean {
    return this.reports.some((report) => report.name === name);
  }

  async #order(order: string, name: string, isPaused: boolean): Promise<boolean> {
    if (!this.#knows(name)) return false;
    this.asked.push(`${order} ${name}`);
    this.reports = this.reports.map((report) => (report.name === name ? { ...report, isPaused } : report));
    return true;
  }
}
