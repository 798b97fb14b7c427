/** Counts the interpreters that an engine creates, to see when it reuses one and when it drops one. */
import { mock } from 'node:test';
import test from 'ava';
import { loadEngine, runOf, scriptOf } from './support/scripts.ts';

test('each user has an interpreter, which is replaced after a limit, when idle, and beyond eight users', async (t) => {
  let nowMs = 0;
  let created = 0;
  const engine = await loadEngine(() => nowMs);
  const wasm = Reflect.get(globalThis, 'WebAssembly');
  wasm.Instance = class extends wasm.Instance {
    constructor(...args: unknown[]) {
      super(...args);
      if ('memory' in this.exports) created++;
    }
  };
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
  const createdFor = (users: string): number => {
    created = 0;
    for (const user of users) engine.run(runOf('return 1', { user, deadlineMs: ++nowMs + 50_000 }));
    return created;
  };

  t.is(createdFor('abab'), 2);
  t.throws(() => engine.run(runOf('local t = {} t[1] = t return t', { user: 'a' })));
  t.deepEqual([createdFor('a'), createdFor('b')], [1, 0]);
  nowMs += 30_000;
  createdFor('b');
  mock.timers.tick(30_000);
  t.deepEqual([createdFor('a'), createdFor('b')], [1, 0]);
  t.is(createdFor('cdefghi'), 7);
  t.deepEqual([createdFor('b'), createdFor('a')], [0, 1]);
});

test.serial('the time that creating an interpreter takes does not count against a script', async (t) => {
  let nowMs = 0;
  const engine = await loadEngine(() => nowMs);
  const wasm = Reflect.get(globalThis, 'WebAssembly');
  const { Instance } = wasm;
  t.teardown(() => Object.assign(wasm, { Instance }));
  wasm.Instance = class extends Instance {
    constructor(...args: unknown[]) {
      super(...args);
      if ('memory' in this.exports) nowMs += 60_000;
    }
  };

  engine.warmUp('a');
  t.is(engine.run(runOf('return 1', { user: 'a', deadlineMs: nowMs + 50_000 })), 1);
  t.is(engine.compile('b', scriptOf('return 1')), null);
});
