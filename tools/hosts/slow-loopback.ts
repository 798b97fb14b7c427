/**
 * Runs a Node.js program in a network whose IPv4 loopback addresses are a given round trip apart. The program and all
 * servers that it starts get the same delay, without knowing of it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { answerQuestions, Child } from '../child.ts';
import { ROUND_TRIP_VARIABLE } from '../figures.ts';
import { configureNetwork, isolation } from './system.ts';
import { DEVICE_SETTINGS, Wire } from './wire.ts';

interface Request {
  readonly roundTripMs: number;
  readonly args: readonly string[];
}

/**
 * Runs Node.js with `args`, and returns its exit code.
 * @throws KeyvalError KV_USAGE if this machine cannot simulate a network
 */
export async function runWithRoundTrip(roundTripMs: number, args: readonly string[]): Promise<number> {
  await using child = new Child(new URL(import.meta.url), { wrapper: isolation() });
  // Ctrl-C also reaches the program, which needs its network while it cleans up.
  process.once('SIGINT', () => undefined);
  return await child.ask<number>({ roundTripMs, args } satisfies Request);
}

async function delayLoopback(roundTripMs: number): Promise<void> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-wire-'));
  (await Wire.start(1, folder.path)).set([0], [0], { roundTripMs });
  const settings = { 'all/rp_filter': 0, 'wire0/rp_filter': 0, 'wire0/accept_local': 1, 'wire0/route_localnet': 1 };
  for (const [name, value] of Object.entries(settings)) await writeFile(`/proc/sys/net/ipv4/conf/${name}`, `${value}`);
  // Outgoing packets take the wire. Only those that return from it reach the table of local addresses.
  configureNetwork([
    'link set lo up',
    `link set wire0 ${DEVICE_SETTINGS}`,
    'route add 127.0.0.0/8 dev wire0 src 127.0.0.1 table 1 congctl cubic',
    'rule add priority 1 iif lo lookup 1',
    'rule add priority 2 lookup local',
    'rule delete priority 0',
  ]);
}

if (import.meta.main) {
  answerQuestions(async ({ roundTripMs, args }: Request) => {
    await delayLoopback(roundTripMs);
    const env = { ...process.env, [ROUND_TRIP_VARIABLE]: `${roundTripMs}` };
    const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit', env }), 'exit');
    return code ?? 1;
  });
}
