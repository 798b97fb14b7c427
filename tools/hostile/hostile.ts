/**
 * `npm run hostile`: starts a local cluster and attacks it with malformed, unauthorized and excessive traffic.
 * Well-behaved clients run at the same time and must be unaffected.
 */
import { decimal, flag, runTool, seed, text, usage, whole } from '../options.ts';
import type { Attack } from './attack.ts';
import { attacks } from './attacks/index.ts';
import { heading, lastLine, remarks, rowText } from './report.ts';
import { runHostile } from './run.ts';

const CONNECTIONS = 10_000;
const NOTES = `Attacks: ${attacks.map(({ name }) => name).join(', ')}

Exit codes: 0 all checks passed; 1 a check failed; 2 invalid options.`;

function attacksNamed(prefix: string): readonly Attack[] {
  const found = attacks.filter(({ name }) => name.startsWith(prefix));
  if (found.length > 0 && prefix !== '') return found;
  throw usage(`--only: no attack name starts with '${prefix}'; see --help`);
}

await runTool(
  {
    name: 'hostile',
    about: 'Attacks a local cluster that it starts, and checks that well-behaved clients are unaffected.',
    notes: NOTES,
    options: {
      seconds: decimal('approximate duration of each attack', 3, 600),
      only: text('run only the attacks whose names start with one of these comma-separated prefixes', null),
      connections: whole(
        `number of connections to hold open concurrently; the default needs ulimit -n ${CONNECTIONS + 2000}`,
        CONNECTIONS,
        1,
        100_000,
      ),
      requests: whole('number of requests per burst', 50_000, 1, 1_000_000),
      rate: whole('operations per second of the well-behaved clients', 300, 1, 10_000),
      seed: seed('random seed, which is printed so that a run can be repeated'),
      port: whole('port of the nodes; the next two ports are also used', 27_100, 1, 65_533),
      json: flag('print the results as JSON'),
    },
  },
  async (options) => {
    const chosen = options.only === null ? attacks : options.only.split(',').flatMap(attacksNamed);
    const say = options.json ? console.error : console.log;
    say(`seed ${options.seed}; ${chosen.length} attacks of about ${options.seconds} s; figures of the nodes are those
of all together (CPU) or of the one that grew most (memory); CPU in per cent of one core\n`);
    say(heading);
    const rows = await runHostile({ ...options, attacks: chosen }, (row) => say(rowText(row)));
    say(`\n${remarks(rows)}\n\n${lastLine(rows)}`);
    if (options.json) console.log(JSON.stringify(rows, null, 2));
    return rows.every(({ failures }) => failures.length === 0) && rows.length === chosen.length ? 0 : 1;
  },
);
