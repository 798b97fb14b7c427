/**
 * `npm run native-free-bench`: what native add-ons are worth. It measures the frames of ws, keyval requests over WebSocket
 * and keyval's own paths, which use no add-on, in three modes of the same Node.js. With `--suite` the tests run without add-ons.
 */
import { machineFacts } from '../tools/figures.ts';
import { decimal, flag, runTool, usage, whole, wholes } from '../tools/options.ts';
import type { ModeAnswer } from './child.ts';
import { ask, modes } from './modes.ts';
import { toMarkdown } from './report.ts';
import { runSuite, verdictOf } from './suite.ts';

const KIB = 1024;
const SIZES = [16, 64, 256, KIB, 4 * KIB, 16 * KIB, 64 * KIB, 256 * KIB, KIB * KIB];

await runTool(
  {
    name: 'native-free-bench',
    about: 'What native add-ons are worth to WebSocket frames, and to keyval itself.',
    options: {
      sizes: wholes('bytes of a WebSocket payload or a keyval value', SIZES, 64 * KIB * KIB),
      keys: whole("keys in the tables of keyval's own paths", 100_000, 1, 1_000_000),
      seconds: decimal('measured time of each path, size and round', 0.15),
      rounds: whole('processes of each mode, in turn', 5),
      json: flag('the figures as JSON instead of tables'),
      suite: flag(
        'no measurement: runs all tests, or those of the files, with --no-addons in every process and thread',
      ),
    },
    operands: '[FILE…]',
    notes: `Fails when a mode is not what it says: bufferutil not loaded in the first, loaded in the second, any add-on in the third.
Exit codes: 0 done; 1 failed, or a mode was not what it says; 2 wrong options.`,
  },
  async ({ suite, rounds, json, ...question }, files) => {
    if (files.length > 0 && !suite) throw usage(`'${files[0]}': files go with --suite`);
    if (suite) {
      const outcome = await runSuite(files, 'inherit');
      const { isGood, text } = verdictOf(outcome);
      process.stdout.write(`${text}\n`);
      return isGood ? 0 : outcome.exitCode || 1;
    }
    const machine = machineFacts();
    const answers: Record<string, ModeAnswer[]> = Object.fromEntries(modes.map(({ name }) => [name, []]));
    for (let turn = 0; turn < rounds * modes.length; turn += 1) {
      // Each mode is the first one of a round as often as the others.
      const mode = modes[(turn + Math.floor(turn / modes.length)) % modes.length] as (typeof modes)[number];
      process.stderr.write(`${mode.name}, ${turn + 1} of ${rounds * modes.length}\n`);
      answers[mode.name]?.push(await ask(mode, question));
    }
    process.stdout.write(json ? `${JSON.stringify({ machine, answers }, null, 2)}\n` : toMarkdown(answers, machine));
    return 0;
  },
);
