/** A short run of the service scenario on real processes. It checks the outcomes, and only prints the times. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ChaosOptions, chaosTool } from '../../../tools/chaos/options.ts';
import { playRounds } from '../../../tools/chaos/scenarios/service.ts';
import type { Round } from '../../../tools/chaos/service/plan.ts';
import { parseOptions } from '../../../tools/options.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

/** The traffic is lighter than in a full run, because other tests share the machine. */
const USE_INTERVAL_MS = 750;
const ROUNDS: readonly Round[] = (
  [
    { fault: 'kill-node', outageMs: 2000 },
    { fault: 'rolling-restart', outageMs: 0 },
    { fault: 'deployment', outageMs: 0 },
    { fault: 'kill-all', outageMs: 6000, service: { action: 'starts', isLeader: false, afterMs: 1000 } },
    { fault: 'store-outage', outageMs: 2000 },
    { fault: 'black-hole-leader', outageMs: 14_000 },
    { fault: 'stop-all', outageMs: 7000, service: { action: 'stops', isLeader: true, afterMs: 500 } },
  ] as const
).map((round) => ({ node: 0, cut: 'hold', ...round }));

needs(
  'postgres',
  'nginx',
  'git-history',
)('the example service survives cluster outages, connected directly and through nginx', async (t) => {
  t.timeout(900_000, 'the scenario waits for several outages and leases');
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  const args = ['--port', `${await reservePort()}`];
  const { values: options } = (await parseOptions(chaosTool, args)) as { values: ChaosOptions };
  const course = { options, folder, say: (line: string) => t.log(line), stop: new AbortController().signal };
  const { text, failures, delays, played } = await playRounds(course, ROUNDS, USE_INTERVAL_MS);
  t.log([text, ...delays].join('\n'));
  t.deepEqual(failures, [], `the logs are in ${folder}`);
  t.is(played, ROUNDS.length);
  rmSync(folder, { recursive: true, force: true });
});
