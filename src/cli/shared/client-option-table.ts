/** The options that all `keyval` commands share. They can also be set in the client's configuration file. */

import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE } from '../../base/cluster-name.ts';
import { DEFAULT_CLUSTER } from '../../node/settings.ts';
import { choice, list, path, text, time } from '../config/kinds.ts';
import type { ConfigOption } from '../config/option.ts';
import { clientTlsOptions } from './client-tls.ts';
import { formats } from './output.ts';
import { userOptions } from './user-options.ts';

/**
 * The environment variable with the path of the client's configuration file. Nodes use a different variable, because
 * their file has different options.
 */
export const CLIENT_FILE_VARIABLE = 'KEYVAL_CLIENT_CONFIG';

export const clientOptionTable: readonly ConfigOption[] = [
  {
    name: 'endpoints',
    environment: 'KEYVAL_ENDPOINTS',
    kind: list('comma-separated host, host:port, [v6]:port or ws[s]://host/path'),
    defaultValue: [DEFAULT_ENDPOINT],
    describe: 'nodes to connect to',
  },
  {
    name: 'cluster',
    environment: 'KEYVAL_CLUSTER',
    kind: text(CLUSTER_NAME_RULE, CLUSTER_NAME_PATTERN),
    defaultValue: DEFAULT_CLUSTER,
    describe: 'name of the cluster',
  },
  {
    name: 'secret-file',
    environment: 'KEYVAL_SECRET_FILE',
    kind: path(),
    defaultValue: null,
    describe: 'file that contains the cluster secret',
  },
  {
    name: 'direct-routing',
    environment: 'KEYVAL_DIRECT_ROUTING',
    kind: choice(['on', 'off']),
    defaultValue: null,
    defaultText: 'on',
    describe: 'connect directly to every node; if off, the nodes in --endpoints relay all requests',
  },
  ...clientTlsOptions,
  ...userOptions,
  {
    name: 'timeout',
    kind: time(1),
    defaultValue: null,
    defaultText: '2s to connect, 5s per request',
    describe: 'timeout for connecting and for each request',
  },
  { name: 'output', kind: choice(formats), defaultValue: 'table', describe: 'output format' },
];
