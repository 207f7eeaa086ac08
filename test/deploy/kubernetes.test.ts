import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { IStatefulSet } from 'kubernetes-models/apps/v1';
import type { IContainer, IEnvVar, IService } from 'kubernetes-models/v1';
import { afterAll, describe, expect, it } from 'vitest';
import { eventually, freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { documentsOf } from './support/files.js';
import { A_SECRET, Installation, STOPS_WITHIN_S } from './support/nodes.js';
import { typeErrors } from './support/type-errors.js';

interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
}

const FOLDER = 'deploy/kubernetes';
const manifests = readdirSync(FOLDER).flatMap((name) => documentsOf<Manifest>(join(FOLDER, name)));

function manifest<T>(kind: string, name: string): T {
  const found = manifests.find((one) => one.kind === kind && one.metadata.name === name);
  if (found === undefined) throw new Error(`no ${kind} ${name}`);
  return found as T;
}

const { spec } = manifest<IStatefulSet>('StatefulSet', 'repram');
const pod = spec?.template.spec;
const container = pod?.containers[0] as IContainer;

describe('Kubernetes manifests', () => {
  const installation = new Installation();
  let node: NodeProcess | undefined;
  afterAll(async () => {
    await node?.kill();
    installation.remove();
  });

  it('use only valid Kubernetes fields', () => {
    const type = manifests.map(({ apiVersion, kind }) => `import('kubernetes-models/${apiVersion}').I${kind}`);
    expect(typeErrors(`[${type.join(', ')}]`, manifests)).toBe('');
  });

  it('use matching names and labels', () => {
    const labels = spec?.template.metadata?.labels;
    expect(spec?.selector.matchLabels).toEqual(labels);
    for (const name of ['repram', spec?.serviceName ?? '']) {
      expect(manifest<IService>('Service', name).spec?.selector).toEqual(labels);
    }
  });

  it('give a node enough time to stop gracefully', () => {
    const pauseS = Number(container.lifecycle?.preStop?.exec?.command?.[1]);
    expect(pod?.terminationGracePeriodSeconds).toBeGreaterThan(pauseS + STOPS_WITHIN_S);
  });

  it('start a node that passes its probes', async () => {
    const port = await freePort();
    const secrets = container.volumeMounts?.[0]?.mountPath ?? '';
    for (const name of ['cluster-secret', 'admin-token']) {
      writeFileSync(join(installation.folder, name), A_SECRET);
    }
    const fields: Readonly<Record<string, string>> = {
      'metadata.name': 'repram-0',
      'metadata.namespace': 'default',
      'status.podIP': '127.0.0.1',
    };
    const env: Record<string, string> = {};
    for (const { name, value = '', valueFrom } of container.env as readonly IEnvVar[]) {
      const text = fields[valueFrom?.fieldRef?.fieldPath ?? ''] ?? value;
      env[name] = text.replace(/\$\((\w+)\)/g, (_, other) => env[other] ?? '').replace(secrets, installation.folder);
    }
    expect(env['REPRAM_SEED_DOMAIN']).toBe(`${spec?.serviceName}.default.svc.cluster.local`);
    env['REPRAM_SEED_DOMAIN'] = `localhost:${port}`;
    node = new NodeProcess('repram-0', port, { ...env, ...installation.env }, { command: ['repram-node'] });
    await node.start();
    for (const probe of [container.livenessProbe, container.readinessProbe]) {
      const path = probe?.httpGet?.path ?? '';
      await eventually(async () => (await node?.request(path))?.status === 200, `200 from ${path}`);
    }
    expect(node.log).not.toContain('warning:');
  });
});
