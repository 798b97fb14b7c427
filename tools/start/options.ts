/** The options of `npm start -- …`. */
import { valued } from '../../src/cli/shared/command-line.ts';
import { flag, type Option, type Tool, text, usage, whole } from '../options.ts';

export const defaultPort = 6234;
/** More processes than this show nothing new on one machine. */
const nodesMax = 16;
/** The usual lease of a client, and no more: after a crash, locks wait for up to 1.2 times as long. */
export const usualMaxLeaseSeconds = 10;

export interface StartOptions {
  readonly nodes: number;
  readonly port: number;
  readonly load: boolean;
  readonly data: string;
  readonly empty: boolean;
  /** In seconds; null: as in the former run. */
  readonly maxLease: number | null;
}

const maxLease: Option<number | null> = {
  shown: valued('longest lease of a lock, fixed when the cluster begins', `${usualMaxLeaseSeconds}s`),
  read(values, name) {
    const given = values.text(name);
    if (given === undefined) return null;
    const seconds = Number(/^(\d+)s$/.exec(given)?.[1]);
    if (seconds >= 1 && seconds <= 60) return seconds;
    throw usage(`--${name} is whole seconds from 1s to 60s, not '${given}'`);
  },
};

export const startTool: Tool<StartOptions> = {
  name: 'start',
  about: 'Nodes as processes on this machine, until Ctrl-C.',
  options: {
    nodes: whole('how many nodes', 3, 1, nodesMax),
    port: whole('their port', defaultPort, 1, 65_535),
    load: flag('run the load generator against them, until they are stopped'),
    data: text('where keys and logs are kept; each port and number of nodes has its own keys', '.cache/start'),
    empty: flag('delete the keys of former runs first'),
    maxLease,
  },
};
