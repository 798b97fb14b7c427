/** Tests how `keyval lock` handles sequences of SIGTSTP and SIGCONT. */
import test from 'ava';
import { Catcher } from '../../../src/cli/lock/signals.ts';

function supervised(): { catcher: Catcher; events: string[] } {
  const events: string[] = [];
  const catcher = new Catcher(() => events.push('stop keyval'));
  catcher.forwardTo({
    forward: () => undefined,
    suspend: async () => void events.push('suspend job'),
    resume: () => void events.push('resume job'),
  });
  return { catcher, events };
}

test('`keyval lock` and its child process keep running if SIGCONT arrives while SIGTSTP is being handled', async (t) => {
  const { catcher, events } = supervised();
  const stopping = catcher.onStop();
  catcher.onContinue();
  await stopping;
  t.deepEqual(events, ['suspend job', 'resume job']);
});

test('`keyval lock` suspends itself only once if SIGTSTP, SIGCONT and SIGTSTP arrive in quick succession', async (t) => {
  const { catcher, events } = supervised();
  const first = catcher.onStop();
  catcher.onContinue();
  await Promise.all([first, catcher.onStop()]);
  catcher.onContinue();
  t.deepEqual(events, ['suspend job', 'suspend job', 'stop keyval', 'resume job']);
});

test('a second SIGTSTP suspends `keyval lock` and its child process again, even without a SIGCONT in between', async (t) => {
  const { catcher, events } = supervised();
  await catcher.onStop();
  await catcher.onStop();
  t.deepEqual(events, ['suspend job', 'stop keyval', 'suspend job', 'stop keyval']);
});

test('a child process that starts while `keyval lock` is handling SIGTSTP is suspended too', async (t) => {
  const events: string[] = [];
  const catcher = new Catcher(() => events.push('stop keyval'));
  const stopping = catcher.onStop();
  catcher.forwardTo({
    forward: () => undefined,
    suspend: async () => void events.push('suspend job'),
    resume: () => undefined,
  });
  await stopping;
  t.deepEqual(events, ['suspend job', 'stop keyval']);
});
