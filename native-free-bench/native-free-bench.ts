/**
 * `npm run bench -- native-free`: measures how much native add-ons improve performance. It times `ws` framing, keyval
 * requests over WebSocket and keyval's own hot paths, each with bufferutil, without bufferutil and with all add-ons
 * disabled. With `--suite`, it runs the tests with add-ons disabled instead.
 */
import { currentMachine } from '../tools/figures.ts';
import { decimal, flag, integer, integers, runTool, usage } from '../tools/options.ts';
import type { ModeAnswer } from './child.ts';
import { ask, modes } from './modes.ts';
import { toMarkdown } from './report.ts';
import { runSuite, verdictOf } from './suite.ts';

const KIB = 1024;
const SIZES = [16, 64, 256, KIB, 4 * KIB, 16 * KIB, 64 * KIB, 256 * KIB, KIB * KIB];

await runTool(
  {
    name: 'native-free-bench',
    about: 'Measures how much native add-ons speed up WebSocket framing and keyval itself.',
    options: {
      sizes: integers('sizes of WebSocket payloads and keyval values, in bytes', SIZES, 64 * KIB * KIB),
      keys: integer('number of keys in the key table benchmarks', 100_000, 1, 1_000_000),
      seconds: decimal('measurement time per code path, size and round', 0.15),
      rounds: integer('number of rounds; each starts one process per mode', 5),
      json: flag('print JSON instead of tables'),
      suite: flag(
        'instead of measuring, run all tests (or the given files) with --no-addons in every process and thread',
      ),
    },
    operands: '[FILE…]',
    notes: `In the three modes, ws masks frames with bufferutil, in JavaScript, and with Node.js itself and no add-on.
Exit codes: 0 success; 1 failure, or the loaded add-ons did not match the mode; 2 invalid options.`,
  },
  async ({ suite, rounds, json, ...question }, files) => {
    if (files.length > 0 && !suite) throw usage(`unexpected argument '${files[0]}'; test files require --suite`);
    if (suite) {
      const outcome = await runSuite(files, 'inherit');
      const { isGood, text } = verdictOf(outcome);
      process.stdout.write(`${text}\n`);
      return isGood ? 0 : outcome.exitCode || 1;
    }
    const machine = currentMachine();
    const answers: Record<string, ModeAnswer[]> = Object.fromEntries(modes.map(({ name }) => [name, []]));
    for (let turn = 0; turn < rounds * modes.length; turn += 1) {
      // Rotate the order in each round, so that every mode runs first equally often.
      const mode = modes[(turn + Math.floor(turn / modes.length)) % modes.length] as (typeof modes)[number];
      process.stderr.write(`${mode.name}, ${turn + 1} of ${rounds * modes.length}\n`);
      answers[mode.name]?.push(await ask(mode, question));
    }
    process.stdout.write(json ? `${JSON.stringify({ machine, answers }, null, 2)}\n` : toMarkdown(answers, machine));
    return 0;
  },
);
