import { execFile, spawn } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePort } from './local-nodes.mjs';

const TIMEOUT_MS = 120_000;
const POLL_MS = 200;
const LOG_TAIL_CHARS = 4000;

/** A Kubernetes control plane on loopback, without kubelets. It stops when this process exits. */
export class ControlPlane {
  #folder = mkdtempSync(join(tmpdir(), 'repram-kubernetes-'));
  /** A private environment, so that kubectl can never reach the user's own cluster. */
  #options = { cwd: this.#folder, env: { PATH: process.env.PATH, HOME: this.#folder, KUBECONFIG: 'config' } };
  /** @type {import('node:child_process').ChildProcess[]} */
  #children = [];

  constructor() {
    process.on('exit', () => {
      for (const child of this.#children) child.kill('SIGKILL');
      rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
    });
    for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
  }

  async start() {
    const [port, etcdPort, peerPort] = await Promise.all([freePort(), freePort(), freePort()]);
    this.#writeCredentials(port);
    const etcd = `http://127.0.0.1:${etcdPort}`;
    const peer = `http://127.0.0.1:${peerPort}`;
    await this.#serve('etcd', {
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': `default=${peer}`,
    });
    await this.#serve('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      // The reconciler rejects a loopback address.
      'endpoint-reconciler-type': 'none',
      'secure-port': port,
      'cert-dir': '.',
      'token-auth-file': 'tokens',
      'service-account-key-file': 'key',
      'service-account-signing-key-file': 'key',
      'service-account-issuer': `https://127.0.0.1:${port}`,
    });
    await retry(() => this.kubectl('get --raw /readyz'));
    // Port 0 turns the listener off.
    const client = { kubeconfig: 'config', 'secure-port': 0, 'leader-elect': false };
    // The scheduler can miss that a pod's volume has been bound (Kubernetes issue 73216), and would then wait 5 minutes.
    await this.#serve('kube-scheduler', { ...client, 'pod-max-in-unschedulable-pods-duration': '1s' });
    await this.#serve('kube-controller-manager', {
      ...client,
      controllers: 'statefulset,disruption,nodelifecycle,serviceaccount,persistentvolume-binder',
      // No kubelet sends heartbeats.
      'node-monitor-grace-period': '1h',
    });
    await retry(() => this.kubectl('get serviceaccount default'));
  }

  /**
   * @param {string} line arguments, separated by spaces
   * @param {string} [input]
   */
  async kubectl(line, input) {
    const result = promisify(execFile)('kubectl', line.split(' '), { ...this.#options, timeout: TIMEOUT_MS });
    this.#children.push(result.child);
    result.child.stdin?.end(input);
    return (await result).stdout;
  }

  /** @param {number} port */
  #writeCredentials(port) {
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const cluster = { server: `https://127.0.0.1:${port}`, 'certificate-authority': 'apiserver.crt' };
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'test',
      users: [{ name: 'admin', user: { token } }],
      clusters: [{ name: 'test', cluster }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
    };
    writeFileSync(join(this.#folder, 'tokens'), `${token},admin,1,system:masters\n`);
    writeFileSync(join(this.#folder, 'key'), privateKey.export({ type: 'pkcs1', format: 'pem' }));
    writeFileSync(join(this.#folder, 'config'), JSON.stringify(config));
  }

  /**
   * @param {string} program
   * @param {Record<string, string | number | boolean>} flags
   */
  async #serve(program, flags) {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const child = spawn(program, args, { ...this.#options, stdio: ['ignore', 'ignore', 'pipe'] });
    await once(child, 'spawn');
    this.#children.push(child);
    let log = '';
    child.stderr.on('data', (text) => {
      log = (log + text).slice(-LOG_TAIL_CHARS);
    });
    child.on('close', () => {
      throw new Error(`${program} exited. Its log ends with:\n${log}`);
    });
  }
}

/**
 * Repeats `attempt` until it succeeds. After the timeout, throws its last error.
 * @template T
 * @param {() => Promise<T>} attempt
 */
export async function retry(attempt) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(POLL_MS);
  }
}
