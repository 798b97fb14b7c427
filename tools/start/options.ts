/** Defines the command-line options of `npm start`. */
import { valueOption } from '../../src/cli/shared/command-line.ts';
import { flag, integer, type Option, type Tool, text, usage } from '../options.ts';

export const defaultPort = 6234;
/** The limit on `--nodes`. More processes are of no use on one machine. */
const nodesMax = 16;
/**
 * The default of `--max-lease`, the longest lease that a lock may have. It is low, because a cluster that restarts
 * after a crash grants no lock until this time has passed.
 */
export const defaultMaxLeaseSeconds = 10;

export interface StartOptions {
  readonly nodes: number;
  readonly port: number;
  readonly load: boolean;
  readonly data: string;
  readonly empty: boolean;
  /** The longest lease that a lock may have, in seconds, or null to use the value of the previous `npm start`. */
  readonly maxLease: number | null;
}

const maxLease: Option<number | null> = {
  shown: valueOption('maximum lease of a lock, fixed when the cluster is created', `${defaultMaxLeaseSeconds}s`),
  read(values, name) {
    const given = values.text(name);
    if (given === undefined) return null;
    const seconds = Number(/^(\d+)s$/.exec(given)?.[1]);
    if (seconds >= 1 && seconds <= 60) return seconds;
    throw usage(`--${name} must be a whole number of seconds from 1s to 60s, got '${given}'`);
  },
};

export const startTool: Tool<StartOptions> = {
  name: 'start',
  about: 'Runs a local cluster, with one process per node, until you press Ctrl-C.',
  notes: 'Pass other node options as environment variables, such as KEYVAL_REDIS_FLUSH=true for --redis-flush.',
  options: {
    nodes: integer('number of nodes', 3, 1, nodesMax),
    port: integer('port that the nodes listen on', defaultPort, 1, 65_535),
    load: flag('also run the load generator against the cluster'),
    data: text('directory for data and logs; each combination of port and node count has its own data', '.cache/start'),
    empty: flag('delete the data of previous runs before starting'),
    maxLease,
  },
};
