import { spawnSync } from 'node:child_process';
import test from 'ava';
import type { Timers } from '../../../src/base/ports.ts';
import { createSignalHandler } from '../../../src/cli/shared/stop-signals.ts';
import { needs } from '../../helpers/needs.ts';

const source = (path: string): URL => new URL(`../../../src/cli/${path}.ts`, import.meta.url);

test('signals count as one stop until a second has passed and the pending signals have been handled', (t) => {
  const [due, atTurnEnd, calls]: [(() => void)[], (() => void)[], string[]] = [[], [], []];
  const timers: Timers = {
    after(ms, run) {
      t.is(ms, 1000);
      due.push(run);
      return { cancel: () => t.fail() };
    },
    soon: () => t.fail(),
    atTurnEnd: (run) => void atTurnEnd.push(run),
  };
  const onSignal = createSignalHandler(
    timers,
    () => calls.push('stop'),
    (signal) => calls.push(`exit ${signal}`),
  );
  onSignal('SIGINT');
  onSignal('SIGTERM');
  due[0]?.();
  onSignal('SIGINT');
  atTurnEnd[0]?.();
  onSignal('SIGINT');
  t.deepEqual(calls, ['stop', 'stop', 'stop', 'exit SIGINT']);
});

test('a long command survives a forwarded copy of Ctrl-C, and dies from a later one', (t) => {
  const program = `import { writeSync } from 'node:fs';
    import { Interruption } from '${source('bulk/interruption')}';
    const interrupt = () => process.kill(process.pid, 'SIGINT');
    new Interruption().signal.onabort = () => interrupt() && writeSync(1, 'survived');
    setInterval(interrupt, 50);`;
  t.like(spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' }), { stdout: 'survived', signal: 'SIGINT' });
});

needs('root-namespaces')('SIGTERM ends process 1 while it is still loading the node', (t) => {
  const hook = `import { registerHooks } from 'node:module';
    const source = 'process.kill(1); await new Promise((done) => setTimeout(done, 20_000))';
    registerHooks({ load: (url, context, next) =>
      url.endsWith('node/program.ts') ? { format: 'module', source, shortCircuit: true } : next(url, context) });
    await import('${source('keyval-node')}');`;
  t.is(spawnSync('unshare', ['--pid', '--fork', process.execPath, '-e', hook]).status, 143);
});
