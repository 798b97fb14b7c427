/** The options of `keyval-node` that concern HTTP. */
import { prefixDeleteModes } from '../../http/http-options.ts';
import { choice, list } from '../config/kinds.ts';
import type { NodeOption } from './node-option-table.ts';

export const httpOptionTable: readonly NodeOption[] = [
  {
    name: 'http-hosts',
    field: 'httpHosts',
    environment: 'KEYVAL_HTTP_HOSTS',
    kind: list('host names, with commas'),
    standard: null,
    describe: 'further names under which plain HTTP is answered',
  },
  {
    name: 'http-origins',
    field: 'httpOrigins',
    environment: 'KEYVAL_HTTP_ORIGINS',
    kind: list('like https://app.example.com, with commas'),
    standard: null,
    describe: 'origins whose pages may use HTTP from a browser',
  },
  {
    name: 'http-prefix-delete',
    field: 'httpPrefixDelete',
    environment: 'KEYVAL_HTTP_PREFIX_DELETE',
    kind: choice(prefixDeleteModes),
    standard: 'path',
    describe: 'whether a trailing slash deletes a prefix, or only ?all and ?prefix=',
  },
];
