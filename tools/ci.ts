/**
 * `node tools/ci.ts FILE CODE...` summarizes a CI run. Each FILE has the output of one of the `STAGES`, in their order,
 * and each CODE is the corresponding exit code. The stages after a failed one are omitted. The last line printed is
 * `N passed, N failed`. The exit code is 1 if anything failed.
 */
import { readFileSync } from 'node:fs';
import { failureReport, tallyMutants, tallySmoke, tallyTests } from './ci/tally.ts';

const STAGES = [
  ['npm test', tallyTests],
  ['npm run test:slow', tallyTests],
  ['smoke run', tallySmoke],
  ['npm run mutants:slice', tallyMutants],
] as const;

const args = process.argv.slice(2);
const results = STAGES.slice(0, args.length / 2).map(([name, tally], index) => {
  const output = readFileSync(args[2 * index] as string, 'utf8');
  return { name, output, ...tally(output, Number(args[2 * index + 1])) };
});

for (const { output } of results) for (const line of failureReport(output)) console.log(line);

const total = { passed: 0, failed: 0 };
for (const { name, passed, failed, closing } of results) {
  console.log([`${name}: ${failed === 0 ? 'ok' : 'FAILED'}`, ...closing].join('\n'));
  total.passed += passed;
  total.failed += failed;
}
for (const [name] of STAGES.slice(results.length)) {
  console.log(`${name}: not run`);
  total.failed ||= 1;
}
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed === 0 ? 0 : 1;
