/** C49 with real processes, timers and sockets. */
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { createInterface } from 'node:readline';
import test from 'ava';
import { readyNode } from '../../helpers/node.ts';

const PROGRAM = `
  import { connect } from '${import.meta.resolve('../../../src/client.ts')}';
  const kv = await connect(process.argv[1], { connectTimeoutMs: 60_000 });
  for (let name = 0; name < 30; name += 1)
    void kv.schedule('job-' + name, { everyMs: 3000 }, (run) => console.log(run.scheduledAt.getTime()));
`;

test('30 schedules spread over three processes, although one of them started first', async (t) => {
  t.timeout(180_000);
  const { address } = await readyNode(t);
  const [rounds, events] = [new Map<string, number[]>(), new EventEmitter()];
  const start = (index: number): void => {
    const child = spawn(process.execPath, ['--input-type=module', '-e', PROGRAM, address], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    createInterface(child.stdout).on('line', (time) => {
      const runners = [...(rounds.get(time) ?? []), index];
      rounds.set(time, runners);
      if (runners.length === 30)
        events.emit('round', ...[0, 1, 2].map((one) => runners.filter((runner) => runner === one).length));
    });
  };
  start(0);
  t.deepEqual(await once(events, 'round'), [30, 0, 0]);
  start(1);
  start(2);
  // A process that the machine starves gets fewer runs, so the test waits for three even rounds in a row.
  let evenRounds = 0;
  while (evenRounds < 3 && rounds.size < 30) {
    const counts = await once(events, 'round');
    t.log(counts.join());
    evenRounds = Math.max(...counts) <= 15 ? evenRounds + 1 : 0;
  }
  t.is(evenRounds, 3);
});
