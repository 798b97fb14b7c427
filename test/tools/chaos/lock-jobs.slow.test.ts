/** Jobs with every kind of child never overlap with the next holder. `npm run chaos -- lock-jobs` runs random combinations. */
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { CHILDREN, type Disturbance, type Outcome, type Plan, runTrial } from '../../../tools/chaos/lock-jobs/trial.ts';
import { connect } from '../../helpers/connect.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../src/cli/bin/keyval.js', import.meta.url));
const all = Object.keys(CHILDREN) as Plan['children'];
const cooperative = all.filter((kind) => kind !== 'stubborn');
const check = needs('linux', 'script', 'flock').serial;

let node: RunningNode;
let client: Client;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  client = await connect([node.address]);
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function trial(
  disturbance: Disturbance,
  inTerminal: boolean,
  children: Plan['children'],
  args: string[] = [],
): Promise<Outcome> {
  const plan = { disturbance, inTerminal, isPiped: true, children, pauseMs: 0 };
  return runTrial(`${disturbance}-${inTerminal}`, plan, { client, endpoint: node.address, program, args });
}

for (const inTerminal of [false, true]) {
  const where = inTerminal ? 'in a terminal' : 'without a terminal';

  for (const [disturbance, exitCode] of [
    ['SIGTERM', 143],
    [inTerminal ? 'Ctrl-C' : 'SIGINT', 130],
  ] as const) {
    check(
      `when a command run by \`keyval lock\` is interrupted by ${disturbance} ${where}, it finishes its cleanup before the next lock holder starts`,
      async (t) => {
        t.like(await trial(disturbance, inTerminal, cooperative), { overlapped: false, cleanedUp: true, exitCode });
      },
    );
  }

  check(`keyval lock ends its command and all child processes when the lock is lost, ${where}`, async (t) => {
    const { goneAfterMs, exitCode } = await trial('lost', inTerminal, all);
    t.true(Number.isFinite(goneAfterMs));
    t.is(exitCode, 6);
  });

  check(`if keyval lock is killed, its command ends before the lease expires, ${where}`, async (t) => {
    t.like(await trial('SIGKILL', inTerminal, all, ['--lease', '6s']), { overlapped: false, exitCode: 137 });
  });
}
