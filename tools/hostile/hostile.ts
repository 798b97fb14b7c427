/**
 * `npm run hostile -- …`: everything that a peer can do to a cluster that it should not, with honest clients beside it that
 * must not notice.
 */
import { decimal, flag, runTool, seed, text, usage, whole } from '../options.ts';
import type { Attack } from './attack.ts';
import { attacks } from './attacks/index.ts';
import { heading, lastLine, remarks, rowText } from './report.ts';
import { runHostile } from './run.ts';

const CONNECTIONS = 10_000;
const NOTES = `Attacks: ${attacks.map(({ name }) => name).join(', ')}

Exit codes: 0 all held, 1 something did not, 2 wrong options.`;

function attacksNamed(prefix: string): readonly Attack[] {
  const found = attacks.filter(({ name }) => name.startsWith(prefix));
  if (found.length > 0 && prefix !== '') return found;
  throw usage(`--only: no attack begins with '${prefix}'; see --help`);
}

await runTool(
  {
    name: 'hostile',
    about: 'Attacks on a cluster of real processes, with honest clients beside them.',
    notes: NOTES,
    options: {
      seconds: decimal('about how long each attack goes on', 3, 600),
      only: text('only attacks whose name begins so, several with commas', null),
      connections: whole(
        `connections that are held open at once; as many open files: ulimit -n ${CONNECTIONS + 2000}`,
        CONNECTIONS,
        1,
        100_000,
      ),
      requests: whole('requests that are sent at once', 50_000, 1, 1_000_000),
      rate: whole('operations a second of the honest clients', 300, 1, 10_000),
      seed: seed('of all that is random; printed, so that a run can be repeated'),
      port: whole('of the nodes; the next two are used, too', 27_100, 1, 65_533),
      json: flag('the figures as JSON'),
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
