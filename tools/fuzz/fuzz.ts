/**
 * `npm run fuzz`: fuzzes the frame decoder, the codecs, and the message handlers of the node and the client.
 *
 * Exit codes: 0 if nothing was found; 1 if there are findings; 2 for invalid options.
 */
import { ExitCode } from '../../src/errors.ts';
import { count, rounded, tableText } from '../figures.ts';
import { decimal, flag, integer, runTool, seed, someOf, text, usage } from '../options.ts';
import { describeError, findingText, readFinding, writeFinding } from './finding.ts';
import { runInputs } from './runner.ts';
import { type FuzzEvents, supervise } from './supervisor.ts';
import { targetNames, targets } from './targets/index.ts';

const PROGRESS_MS = 10_000;
const LIMITS = { hangMs: 10_000, heapMibMax: 1500 } as const;

interface FuzzOptions {
  readonly seconds: number;
  readonly target: readonly string[];
  readonly seed: number;
  readonly findings: string;
  readonly workers: number;
  readonly json: boolean;
}

async function fuzz({ seconds, target: names, seed, findings: folder, workers, json }: FuzzOptions): Promise<number> {
  const tried: Record<string, number> = Object.fromEntries(names.map((name) => [name, 0]));
  const total = (): string => rounded(Object.values(tried).reduce((sum, one) => sum + one, 0));
  const findings: object[] = [];
  const events: FuzzEvents = {
    onRun: ({ target, inputs }) => {
      tried[target] = (tried[target] ?? 0) + inputs.length;
    },
    onFinding: (finding) => {
      const file = writeFinding(folder, finding);
      findings.push({ ...finding, inputs: finding.inputs.length, file });
      console.error(findingText(file, finding));
    },
  };
  setInterval(() => console.error(`${total()} inputs so far`), PROGRESS_MS).unref();
  const task = { ...LIMITS, module: import.meta.resolve('./targets/index.ts'), targets: names, seconds };
  await Promise.all(
    Array.from({ length: workers }, (_, at) => supervise({ ...task, seed: (seed + at * 1000) % 2 ** 32 }, events)),
  );
  if (json) console.log(JSON.stringify({ seed, seconds, workers, tried, findings }, null, 2));
  else {
    const rows = Object.entries(tried).map(([name, inputs]) => [name, rounded(inputs)]);
    console.log(tableText(['target', 'inputs'], rows));
    console.log(
      `\n${total()} inputs (${count(workers, 'thread')}, seed ${seed}), ${count(findings.length, 'finding')}`,
    );
  }
  return findings.length === 0 ? ExitCode.ok : ExitCode.error;
}

/** Replays a finding in this thread. There is no timeout, so a finding of the kind `hang` never returns. */
async function reproduce(file: string): Promise<number> {
  const finding = readFinding(file);
  if (finding.inputs.length === 0)
    throw usage(`${file} has no inputs to replay; fuzz with --target ${finding.target} --seed ${finding.seed} instead`);
  const [target] = targets([finding.target]);
  if (target === undefined) return ExitCode.usage;
  console.log(
    `${finding.inputs.length} inputs for ${finding.target}, which originally failed with: ${finding.message}`,
  );
  const failure = await runInputs(target, finding.inputs);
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
      about: 'Sends mutated inputs to the frame decoder, the codecs, the node and the client.',
      notes: `Each finding is saved in a file, which --reproduce replays.
To compare the Redis gateway with Redis instead, see npm run fuzz -- redis --help.
Exit codes: 0 no findings; 1 at least one finding; 2 invalid options.`,
      options: {
        seconds: decimal('duration of the run', 60, 1_000_000),
        target: someOf('targets to fuzz', targetNames),
        seed: seed('random seed for the mutations'),
        findings: text('directory for the findings', '.cache/fuzz/findings'),
        workers: integer('number of threads; each fuzzes all selected targets', 1, 1, 64),
        json: flag('print the report as JSON'),
        reproduce: text('instead of fuzzing, replay the finding in this file', null),
      },
    },
    (options) => (options.reproduce === null ? fuzz(options) : reproduce(options.reproduce)),
  );
