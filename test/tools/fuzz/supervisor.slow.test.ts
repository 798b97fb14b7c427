/** Proves that the fuzzer finds each kind of fault, with the faulty targets of planted.ts. */
import test from 'ava';
import type { Finding } from '../../../tools/fuzz/finding.ts';
import { Fuzzer } from '../../../tools/fuzz/runner.ts';
import { type Supervision, supervise } from '../../../tools/fuzz/supervisor.ts';
import type { Target } from '../../../tools/fuzz/target.ts';
import { isTrigger, targets } from './planted.ts';

/** Fuzzes a target until its thread has run two searches, or has hung or crashed. */
async function findingsOf(target: string, changes: Partial<Supervision> = {}): Promise<Finding[]> {
  const findings: Finding[] = [];
  const module = new URL('./planted.ts', import.meta.url).href;
  await supervise(
    { module, targets: [target], seconds: 0, seed: 1, hangMs: 60_000, heapMibMax: 100, ...changes },
    { onRun: () => undefined, onFinding: (finding) => void findings.push(finding) },
  );
  return findings;
}

for (const target of ['throws', 'rejects-unhandled']) {
  test.serial(`the fuzzer reports the fault of the target '${target}' once, shrunk to one input`, async (t) => {
    const findings = await findingsOf(target);
    t.like(findings, [{ target, kind: 'exception', message: 'Error: planted fault' }]);
    t.deepEqual(findings.flatMap(({ inputs }) => inputs).map(isTrigger), [true]);
  });
}

for (const [target, kind, changes] of [
  ['throws-uncaught', 'exception', {}],
  ['never-settles', 'hang', {}],
  ['loops', 'hang', { hangMs: 3000 }],
  ['fills-heap', 'memory', {}],
] as const) {
  test.serial(`the fuzzer reports the fault of the target '${target}' with the inputs that caused it`, async (t) => {
    const findings = await findingsOf(target, changes);
    t.like(findings, [{ target, kind }]);
    t.true(findings[0]?.inputs.some(isTrigger));
  });
}

test.serial('the fuzzer reports a target whose memory grows across resets', async (t) => {
  t.like(await findingsOf('leaks'), [{ target: 'leaks', kind: 'memory' }]);
});

test.serial('if a failure needs a sequence of inputs, the fuzzer shrinks it to the inputs that it needs', async (t) => {
  const [finding] = await findingsOf('counts');
  t.deepEqual(
    finding?.inputs.map(([first]) => first),
    [0, 0, 0],
  );
});

test.serial('the fuzzer fails if it cannot load the targets', async (t) => {
  const error = await t.throwsAsync(findingsOf('throws', { module: './missing.ts' }), { any: true });
  t.like(error, { code: 'ERR_MODULE_NOT_FOUND' });
});

test.serial('the seed determines the inputs of a search', async (t) => {
  const inputsOf = async (seed: number): Promise<Uint8Array[]> => {
    const all: Uint8Array[] = [];
    await new Fuzzer(targets(['throws'])[0] as Target, (inputs) => all.push(...inputs)).search(seed);
    return all;
  };
  t.deepEqual(await inputsOf(1), await inputsOf(1));
  t.notDeepEqual(await inputsOf(1), await inputsOf(2));
});
