import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';

/** Time limit for a hook that downloads and installs programs. It leaves time to retry a download twice. */
export const INSTALL_MS = 900_000;

const DOWNLOAD = resolve('scripts', 'download.mjs');

/** Runs a program and returns its output. If the program fails, throws an error containing the output. */
export function run(program = '', args: readonly string[], cwd = '.'): string {
  const { status, error, stdout, stderr } = spawnSync(program, args, { cwd, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program} ${args.join(' ')}: ${error?.message ?? stdout + stderr}`);
  return stdout + stderr;
}

function isThere(program: string): boolean {
  return spawnSync('which', [program]).status === 0;
}

/** Runs a program that downloads. Its standard error is shown, so that a retry appears in the log. */
function download(program: string, args: readonly string[], cwd = '.'): void {
  execFileSync(program, args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] });
}

export function npmInstall(folder: string, args: readonly string[]): void {
  const command = ['npm', 'install', '--prefix', folder, '--no-save', '--no-audit', '--no-fund', '--loglevel=error'];
  download(DOWNLOAD, ['--clean', join(folder, 'node_modules'), ...command, ...args]);
}

/** Runs a command that uses apt-get, retrying once after `apt-get update`. A lock serialises concurrent test files. */
function apt(command: readonly string[], cwd = '.'): void {
  const lock = resolve('build', 'apt.lock');
  try {
    download('flock', [lock, ...command], cwd);
  } catch {
    download('flock', [lock, DOWNLOAD, 'apt-get', 'update']);
    download('flock', [lock, ...command], cwd);
  }
}

/**
 * Only the download has a time limit, because killing dpkg would leave the system's packages broken. Both steps share
 * one lock, because another apt-get may delete the downloaded files.
 */
function aptInstall(packages: readonly string[]): void {
  const install = ['apt-get', 'install', '--yes', '--no-install-recommends', ...packages];
  apt(['sh', '-c', '"$0" "$@" --download-only && "$@" --no-download', DOWNLOAD, ...install]);
}

/**
 * Downloads Debian packages once, and returns the folder with their files. They are only unpacked, because installing
 * them would start a server.
 */
function unpack(name: string, libraries: readonly string[] = []): string | undefined {
  const folder = resolve('build', name);
  const unpacked = join(folder, 'unpacked');
  if (existsSync(unpacked)) return unpacked;
  if (!isThere('apt-get')) return undefined;
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  apt([DOWNLOAD, 'apt-get', 'download', name, ...libraries], folder);
  run('sh', ['-ec', 'for deb in *.deb; do dpkg-deb --extract $deb new; done; mv new unpacked; rm *.deb'], folder);
  return unpacked;
}

export interface PrometheusPrograms {
  readonly promtool: string;
  readonly prometheus: string;
}

/** Finds the Prometheus binaries on the PATH, or unpacks Debian's package. */
export function findPrometheus(): PrometheusPrograms | undefined {
  if (isThere('promtool') && isThere('prometheus')) return { promtool: 'promtool', prometheus: 'prometheus' };
  const unpacked = unpack('prometheus');
  if (unpacked === undefined) return missing('Prometheus');
  const prometheus = join(unpacked, 'usr', 'bin', 'prometheus');
  // Newer releases of Debian and Ubuntu have a separate package for promtool.
  const promtool = join('usr', 'bin', 'promtool');
  const folder = existsSync(join(unpacked, promtool)) ? unpacked : unpack('promtool');
  return folder === undefined ? missing('promtool') : { promtool: join(folder, promtool), prometheus };
}

/**
 * Finds a server on the PATH, or unpacks Debian's package of the same name. Returns the environment to run it in.
 *
 * @param libraries packages that the server needs and a minimal system lacks
 */
export function findServer(name: string, libraries: readonly string[] = []): NodeJS.ProcessEnv | undefined {
  const { PATH } = process.env;
  if (isThere(name)) return { PATH };
  const unpacked = unpack(name, libraries);
  if (unpacked === undefined) return missing(name);
  const folders = run('find', [unpacked, '-name', 'lib*.so*', '-printf', '%h\\n']).split('\n').filter(Boolean);
  return { PATH: `${unpacked}/usr/sbin:${unpacked}/usr/bin:${PATH}`, LD_LIBRARY_PATH: [...new Set(folders)].join(':') };
}

/** Returns the path of BusyBox, which is the shell and the basic tools of Alpine Linux. */
export function findBusybox(): string | undefined {
  if (isThere('busybox')) return pathOf('busybox');
  const unpacked = unpack('busybox');
  if (unpacked === undefined) return missing('BusyBox');
  return ['bin', 'usr/bin'].map((bin) => join(unpacked, bin, 'busybox')).find(existsSync);
}

export function findSystemdAnalyze(): string | undefined {
  const program = 'systemd-analyze';
  if (isThere(program)) return program;
  if (!isThere('apt-get') || process.getuid?.() !== 0) return missing('systemd');
  aptInstall(['systemd']);
  return program;
}

/** Finds a browser. If there is none, installs Chromium. Its smaller headless shell never throttles a hidden tab. */
export function findChromium(): string | undefined {
  const programs = ['chromium', 'google-chrome'];
  const found = programs.find(isThere);
  if (found !== undefined) return pathOf(found);
  if (!isThere('apt-get') || process.getuid?.() !== 0) return missing('Chromium');
  const startedMs = performance.now();
  aptInstall(['chromium']);
  process.stderr.write(`installed Chromium in ${Math.round((performance.now() - startedMs) / 1000)} s\n`);
  return pathOf('chromium');
}

/** Installs Wine if needed. Throws instead of skipping, because no Windows test can run without it. */
export function needWine(): void {
  need(['wine'], ['wine', 'wine64']);
}

/** Installs the Spin model checker and a C compiler if needed. */
export function needSpin(): void {
  need(['spin', 'cc'], ['spin', 'gcc', 'libc6-dev']);
}

function need(programs: readonly string[], packages: readonly string[]): void {
  const lacking = programs.find((program) => !isThere(program));
  if (lacking === undefined) return;
  if (!isThere('apt-get') || process.getuid?.() !== 0) {
    const command = `apt-get install ${packages.join(' ')}`;
    throw new Error(`${lacking} is missing. Install it (on Debian: ${command}), or run this as root`);
  }
  aptInstall(packages);
}

function pathOf(program: string): string {
  return run('which', [program]).trim();
}

function missing(name: string): undefined {
  if (process.env['REQUIRE_ALL_CHECKS']) throw new Error(`${name} is not installed, but REQUIRE_ALL_CHECKS is set`);
  process.stderr.write(`${name} is not installed; skipping the tests that need it\n`);
}
