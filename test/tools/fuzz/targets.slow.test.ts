/** Runs every fuzz target on its seeds, which include the saved corpus, and on a fixed set of mutated inputs. */
import test from 'ava';
import { describeError } from '../../../tools/fuzz/finding.ts';
import { Fuzzer, runInputs } from '../../../tools/fuzz/runner.ts';
import { targetNames, targets } from '../../../tools/fuzz/targets/index.ts';
import { SEED } from '../../helpers/seed.ts';

for (const target of targets(targetNames)) {
  test.serial(`the fuzz target ${target.name} handles its corpus and mutated inputs without a failure`, async (t) => {
    t.true(target.seeds.length > 0);
    const failure = (await runInputs(target, target.seeds)) ?? (await new Fuzzer(target).search(SEED));
    if (failure === null) return;
    t.log(failure.inputs.map((input) => Buffer.from(input).toString('hex')).join('\n'));
    t.fail(describeError(failure.error).stack);
  });
}
