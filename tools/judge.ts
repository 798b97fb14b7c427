/**
 * `npm run judge -- FILE…`: checks recorded client histories (format kvh/1) for linearizability and explains each
 * violation. With several files, the exit code is the first that applies: 1 (violation), 2 (invalid input), 3
 * (undecided), otherwise 0.
 */
import { KeyvalError } from '../src/errors.ts';
import { formatVerdict, judgeHistory, type Verdict } from '../src/testing/checkers/index.ts';
import { flag, integer, runTool, usage } from './options.ts';

const ExitCode = { linearizable: 0, violation: 1, usage: 2, undecided: 3 } as const;
type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/**
 * The exit codes in order of priority. When several history files are checked, the tool exits with the first code in
 * this list that any file produced.
 */
const byPriority: readonly ExitCode[] = [ExitCode.violation, ExitCode.usage, ExitCode.undecided, ExitCode.linearizable];

interface Options {
  readonly json: boolean;
  readonly maxSteps: number | null;
}

function judgeFile(file: string, { json, maxSteps }: Options): ExitCode {
  try {
    const verdict = judgeHistory(file, maxSteps === null ? {} : { maxSteps });
    process.stdout.write(`${json ? JSON.stringify(toJson(verdict)) : formatVerdict(verdict)}\n`);
    if (verdict.verdict !== 'linearizable' || verdict.summary.ok > 0) return ExitCode[verdict.verdict];
    process.stderr.write(`judge: no operation in ${file} succeeded, so its verdict proves nothing\n`);
    return ExitCode.undecided;
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    process.stderr.write(`judge: ${error.code}: ${error.message}\n`);
    return ExitCode.usage;
  }
}

/**
 * Prepares the result of a linearizability check for JSON output, by removing the fields that the checker added to each
 * operation of the history file.
 */
function toJson(verdict: Verdict): unknown {
  const violations = verdict.violations.map((violation) => ({
    ...violation,
    operations: violation.operations.map(({ call: _call, ret: _ret, ...operation }) => operation),
  }));
  return { ...verdict, violations };
}

await runTool(
  {
    name: 'judge',
    about: 'Checks client histories (format kvh/1) for linearizability, and explains each violation.',
    options: {
      json: flag('print one JSON object per file'),
      maxSteps: integer('give up a search after this many backtracking steps (undecided, exit code 3)', null, 0),
    },
    operands: 'FILE…',
    notes:
      'Exit codes: 0 linearizable; 1 not linearizable; 2 invalid options or a malformed file; 3 undecided, or no operation succeeded.',
  },
  async (options, files) => {
    if (files.length === 0) throw usage('specify at least one history file');
    const codes = files.map((file) => judgeFile(file, options));
    return byPriority.find((code) => codes.includes(code)) ?? ExitCode.linearizable;
  },
);
