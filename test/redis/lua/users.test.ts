/** X11: all users share one interpreter, whose memory is erased between them. */
import { mock } from 'node:test';
import test from 'ava';
import { Sandbox } from '../../../src/redis/lua/sandbox.ts';
import { loadEngine, runOf } from './support/scripts.ts';

const SECRET = 'a-secret-value';
/** The memory of each interpreter that the current test has created. */
const memories: { readonly buffer: ArrayBuffer }[] = [];
const wasm = Reflect.get(globalThis, 'WebAssembly');
let nowMs = 0;

wasm.Instance = class extends wasm.Instance {
  constructor(...args: unknown[]) {
    super(...args);
    if ('memory' in this.exports) memories.push(this.exports.memory);
  }
};

test.afterEach.always(() => {
  memories.length = 0;
  mock.reset();
});

test.serial('a hundred users need one interpreter, and each compiles its script once', async (t) => {
  const engine = await loadEngine(() => 0);
  const compile = mock.method(Sandbox.prototype, 'compile');
  for (let run = 0; run < 300; run++)
    t.is(engine.run(runOf(`return ${run % 100}`, { user: `${run % 100}` })), run % 100);
  t.deepEqual([memories.length, compile.mock.callCount()], [1, 100]);
});

test.serial('the interpreter is replaced after a trap and when it is idle', async (t) => {
  const engine = await loadEngine(() => nowMs);
  mock.timers.enable({ apis: ['setTimeout'] });
  const createdAfter = (idleMs: number): number => {
    nowMs += idleMs;
    mock.timers.tick(idleMs);
    t.is(engine.run(runOf('return 1')), 1);
    return memories.length;
  };
  t.deepEqual([0, 20_000, 20_000, 60_000].map(createdAfter), [1, 1, 1, 2]);
  t.throws(() => engine.run(runOf('string.find(("a"):rep(3e5), ("a?"):rep(3e5))')), { message: /crashed/ });
  t.is(createdAfter(0), 3);
});

for (const [place, source] of Object.entries({
  'its source': `return "${SECRET.repeat(100)}"`,
  'a source that exceeds the small heap': `return {${'function() end,'.repeat(4000)} "${SECRET}"}`,
  'the small heap': 'local t = {} for i = 1, 900 do t[i] = ARGV[1] .. i end',
  'the reserve, after many zeros': 'local s = ("\\0"):rep(1e6) .. ARGV[1]',
  "a command's long reply": 'redis.call(ARGV[1]:rep(1e5))',
  "the depths of C's stack":
    'local function f(n) (ARGV[1] .. "!"):gsub("!", function() return n > 0 and f(n - 1) end) end f(150)',
  'a script that exceeds the memory limit': 'local s = ARGV[1] while true do s = s .. s end',
})) {
  test.serial(`the next user's memory has none of the data that a user had in ${place}`, async (t) => {
    const engine = await loadEngine(() => 0);
    const hasSecret = (): boolean => memories.some(({ buffer }) => Buffer.from(buffer).includes(SECRET));
    const run = (): unknown => engine.run(runOf(source, { user: 'first', args: [SECRET] }));
    if (place.endsWith('limit')) t.throws(run, { message: /memory limit/ });
    else t.false(run() instanceof Error);
    t.true(hasSecret());
    t.is(engine.run(runOf('return 1', { user: 'second' })), 1);
    t.false(hasSecret());
  });
}
