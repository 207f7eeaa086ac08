import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Dashboard, Panel } from '@grafana/schema';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { eventually, freePort, startGroup } from '../../scripts/lib/node-process.js';
import { OPTIONS } from '../../src/node/config/options.js';
import { flagOf } from '../../src/node/config/value-types.js';
import { Certificates } from '../support/certificates.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { documentOf } from './support/files.js';
import { Installation } from './support/nodes.js';
import { findPrometheus, run } from './support/programs.js';
import { typeErrors } from './support/type-errors.js';

interface ScrapeConfig {
  readonly job_name: string;
}

const programs = findPrometheus();
const DASHBOARD = 'deploy/grafana/dashboard.json';
const FOLDER = 'deploy/prometheus';
const dashboard: Dashboard = JSON.parse(readFileSync(DASHBOARD, 'utf8'));

describe('monitoring', () => {
  it('the dashboard uses only valid Grafana fields', () => {
    expect(typeErrors("import('@grafana/schema').Dashboard", dashboard)).toBe('');
  });

  it('the dashboard and alerts mention only existing flags', () => {
    const texts = [DASHBOARD, join(FOLDER, 'alerts.yaml')].map((path) => readFileSync(path, 'utf8')).join('');
    const flags = new Set(Object.values(OPTIONS).map(flagOf)).add('--yes');
    expect([...texts.matchAll(/--[a-z][a-z-]+/g)].map(([flag]) => flag).filter((flag) => !flags.has(flag))).toEqual([]);
  });

  describe.skipIf(programs === undefined)('with Prometheus', async () => {
    const installation = new Installation();
    const cluster = new ProcessCluster();
    const certificates = await Certificates.create('ca');
    let url = '';
    let prometheus: ChildProcess | undefined;

    const api = async <T>(path: string): Promise<T> => {
      const answer = (await (await fetch(`${url}/api/v1/${path}`)).json()) as { data: T; error?: string };
      if (answer.error !== undefined) throw new Error(answer.error);
      return answer.data;
    };
    const query = (expr: string) => api<{ result: readonly object[] }>(`query?query=${encodeURIComponent(expr)}`);

    beforeAll(async () => {
      // Configure a certificate so that its metrics exist. Allow plaintext, because the Prometheus config scrapes
      // without TLS.
      const { tlsCertFile, tlsKeyFile } = await certificates.issue('ca', 'node');
      const options = join(installation.folder, 'node.toml');
      writeFileSync(options, `tls_cert_file = "${tlsCertFile}"\ntls_key_file = "${tlsKeyFile}"\ntls_mode = "allow"\n`);
      const group = { REPRAM_GROUP: 'managers', REPRAM_GROUP_SIZE: '2', REPRAM_CONFIG: options };
      await cluster.start(2, (number) => ({ ...group, REPRAM_LOGICAL_ID: `L${number}` }));
      const port = await freePort();
      url = `http://127.0.0.1:${port}`;
      const [scrape] = documentOf<{ scrape_configs: readonly ScrapeConfig[] }>(
        join(FOLDER, 'prometheus.yaml'),
      ).scrape_configs;
      const targets = cluster.nodes.map((node) => node.endpoint);
      const config = {
        global: { scrape_interval: '500ms', scrape_timeout: '500ms', evaluation_interval: '500ms' },
        rule_files: [resolve(FOLDER, 'alerts.yaml')],
        scrape_configs: [{ ...scrape, dns_sd_configs: undefined, static_configs: [{ targets }] }],
      };
      const file = join(installation.folder, 'prometheus.yaml');
      writeFileSync(file, stringify(config));
      const args = [`--config.file=${file}`, `--storage.tsdb.path=${join(installation.folder, 'data')}`];
      prometheus = startGroup(
        [programs?.prometheus ?? '', ...args, `--web.listen-address=127.0.0.1:${port}`],
        process.env,
        'ignore',
      );
      await eventually(async () => (await query('count(up == 1) == 2')).result.length > 0, 'both nodes to be scraped');
    });
    afterAll(async () => {
      if (prometheus?.kill()) await once(prometheus, 'exit');
      await cluster.stop();
      installation.remove();
      certificates.remove();
    });

    it('the configuration and alerts are valid, and each alert fires when it should', () => {
      run(programs?.promtool, ['check', 'config', join(FOLDER, 'prometheus.yaml')]);
      run(programs?.promtool, ['test', 'rules', join(FOLDER, 'alerts.test.yaml')]);
    });

    it('the alerts use series that a node exports', async () => {
      const selectors = readFileSync(join(FOLDER, 'alerts.yaml'), 'utf8').match(/\w+\{job=[^}]+\}/g) ?? [];
      expect(selectors.length).toBeGreaterThan(0);
      for (const selector of new Set(selectors)) expect((await query(selector)).result, selector).not.toEqual([]);
    });

    it.for(dashboard.panels as readonly Panel[])(
      'the panel "$title" shows data from a real cluster',
      async ({ targets = [] }) => {
        expect(targets).not.toEqual([]);
        for (const { expr } of targets) {
          const filled = String(expr).replaceAll('$job', 'repram').replaceAll('$__rate_interval', '10s');
          await eventually(async () => (await query(filled)).result.length > 0, filled);
        }
      },
    );
  });
});
