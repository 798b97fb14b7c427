/** Two network namespaces that are connected only to each other, so tests can use any IP address in them. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { PATH_WITH_SBIN } from '../../../../tools/test/requirements.ts';

const env = { PATH: PATH_WITH_SBIN };
const UNSHARE = ['--user', '--map-root-user', '--net'];
/** A command that keeps a namespace alive until its standard input closes, so it cannot outlive the test. */
const HOLD = ['sh', '-c', 'echo; exec cat'];

export interface Program {
  stdout: string;
  stderr: string;
  readonly exitCode: Promise<number | null>;
}

/** Starts an ES module on one host, with additional environment variables. */
export type Host = (source: string, variables?: NodeJS.ProcessEnv) => Program;

function inside({ pid }: ChildProcess): string[] {
  return ['--target', `${pid}`, '--user', '--net', '--preserve-credentials'];
}

async function holder(t: ExecutionContext, command: string, args: string[]): Promise<ChildProcess> {
  const child = spawn(command, [...args, ...HOLD], { env, stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => void child.stdin.end());
  await once(child.stdout, 'data');
  return child;
}

/** Creates the two hosts. The addresses use the syntax of `ip address add`, and programs run in the folder `cwd`. */
export async function twoHosts(t: ExecutionContext, cwd: string, one: string, other: string): Promise<[Host, Host]> {
  const first = await holder(t, 'unshare', UNSHARE);
  const second = await holder(t, 'nsenter', [...inside(first), 'unshare', '--net']);
  const sh = (host: ChildProcess, script: string) =>
    promisify(execFile)('nsenter', [...inside(host), 'sh', '-ec', script], { env });
  const up = (address: string): string =>
    `ip link set lo up; ip address add ${address} dev eth0; ip link set eth0 up; until ip link show eth0 | grep -q 'state UP'; do sleep 0.05; done`;
  await sh(first, `ip link add name eth0 type veth peer name eth0 netns ${second.pid}`);
  await Promise.all([sh(first, up(one)), sh(second, up(other))]);
  return [(...program) => start(t, first, cwd, ...program), (...program) => start(t, second, cwd, ...program)];
}

function start(t: ExecutionContext, host: ChildProcess, cwd: string, source: string, variables = {}): Program {
  const child = spawn('nsenter', [...inside(host), process.execPath, '--input-type=module', '-e', source], {
    env: { ...env, ...variables },
    cwd,
  });
  const program = { stdout: '', stderr: '', exitCode: once(child, 'close').then(([code]) => code) };
  t.teardown(() => void child.kill());
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream].on('data', (chunk) => {
      program[stream] += chunk;
    });
  }
  return program;
}
