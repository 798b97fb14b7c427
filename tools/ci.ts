/**
 * `node tools/ci.ts FAST CODE SLOW CODE SMOKE CODE` summarizes a CI run. FAST, SLOW and SMOKE are files with the output
 * of `npm test`, `npm run test:slow` and the smoke test, and each CODE is the corresponding exit code. The last line
 * printed is `N passed, N failed`. The exit code is 1 if anything failed.
 */
import { readFileSync } from 'node:fs';
import { failureReport, tallySmoke, tallyTests } from './ci/tally.ts';

const [fastFile = '', fastCode, slowFile = '', slowCode, smokeFile = '', smokeCode] = process.argv.slice(2);
const tallies = {
  'npm test': tallyTests(readFileSync(fastFile, 'utf8'), Number(fastCode)),
  'npm run test:slow': tallyTests(readFileSync(slowFile, 'utf8'), Number(slowCode)),
  'smoke run': tallySmoke(readFileSync(smokeFile, 'utf8'), Number(smokeCode)),
};

for (const file of [fastFile, slowFile])
  for (const line of failureReport(readFileSync(file, 'utf8'))) console.log(line);

const total = { passed: 0, failed: 0 };
for (const [name, { passed, failed, closing }] of Object.entries(tallies)) {
  console.log([`${name}: ${failed === 0 ? 'ok' : 'FAILED'}`, ...closing].join('\n'));
  total.passed += passed;
  total.failed += failed;
}
console.log(`${total.passed} passed, ${total.failed} failed`);
process.exitCode = total.failed === 0 ? 0 : 1;
