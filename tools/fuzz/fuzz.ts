/**
 * `npm run fuzz`: a coverage-guided fuzzer for the frame decoder, the codecs, and the message handlers of the node and
 * the client.
 *
 * Exit codes: 0 if nothing was found; 1 if there are findings or a target was not fuzzed; 2 for invalid options.
 */
import { ExitCode } from '../../src/errors.ts';
import { decimal, flag, integer, runTool, seed, someOf, text, usage } from '../options.ts';
import { describeError, readFinding } from './engine/finding.ts';
import { catchUnhandledRejections, Runner } from './engine/runner.ts';
import { findingText, findUntested, liveLine, reportText } from './report.ts';
import { type FuzzOptions, runFuzz } from './supervisor.ts';
import { targetNames, targets } from './targets/index.ts';

const LIVE_MS = 10_000;

async function fuzz(options: FuzzOptions & { readonly json: boolean }): Promise<number> {
  let printedAtMs = performance.now();
  const report = await runFuzz(options, {
    figures: (figures) => {
      if (performance.now() - printedAtMs < LIVE_MS) return;
      printedAtMs = performance.now();
      console.error(liveLine(figures));
    },
    finding: (file, finding) => console.error(findingText(file, finding)),
  });
  const findings = report.findings.map(({ file, finding }) => ({ ...finding, inputs: finding.inputs.length, file }));
  console.log(options.json ? JSON.stringify({ ...report, findings }, null, 2) : reportText(report));
  const untested = options.distil === null ? findUntested(report, options.target) : [];
  if (untested.length > 0)
    console.error(`No mutated input reached the code of ${untested.join(', ')}; raise --seconds.`);
  return report.findings.length + untested.length === 0 ? ExitCode.ok : ExitCode.error;
}

/** Replays a finding in this thread. There is no timeout, so a finding of the kind `hang` never returns. */
async function reproduce(file: string): Promise<number> {
  const finding = readFinding(file);
  if (finding.inputs.length === 0)
    throw usage(`${file} has no inputs to replay; fuzz with --target ${finding.target} --seed ${finding.seed} instead`);
  const [target] = targets([finding.target]);
  if (target === undefined) return ExitCode.usage;
  catchUnhandledRejections();
  console.log(
    `${finding.inputs.length} inputs for ${finding.target}, which originally failed with: ${finding.message}`,
  );
  const failure = await new Runner(target).run(finding.inputs);
  if (failure === null) {
    console.log('the failure no longer occurs');
    return ExitCode.ok;
  }
  const { message, stack } = describeError(failure.error);
  console.log(stack === '' ? message : stack);
  return ExitCode.error;
}

if (process.argv[2] === 'redis') {
  process.argv.splice(2, 1);
  await import('./redis/run.ts');
} else
  await runTool(
    {
      name: 'fuzz',
      about: 'Runs a coverage-guided fuzzer against the frame decoder, the codecs, the node and the client.',
      notes: `Findings are saved in findings/ in the corpus directory. Replay one with --reproduce.
To compare the Redis gateway with Redis instead, see npm run fuzz -- redis --help.
Exit codes: 0 no findings; 1 at least one finding, or a target was not fuzzed; 2 invalid options.`,
      options: {
        seconds: decimal('duration of the run', 60, 1_000_000),
        target: someOf('targets to fuzz', targetNames),
        seed: seed('random seed for the mutations'),
        corpus: text('directory for the inputs that reached new code', '.cache/fuzz'),
        workers: integer('number of threads; each fuzzes all selected targets', 1, 1, 64),
        json: flag('print the report as JSON'),
        reproduce: text('instead of fuzzing, replay the finding in this file', null),
        distil: text('write a reduced corpus with the same coverage to this directory', null),
      },
    },
    (options) => (options.reproduce === null ? fuzz(options) : reproduce(options.reproduce)),
  );
