/** The options of `keyval-node` that concern HTTP. */
import { prefixDeleteModes, uiModes } from '../../http/http-options.ts';
import { choice, list } from '../config/kinds.ts';
import type { NodeOption } from './node-option-table.ts';

export const httpOptionTable: readonly NodeOption[] = [
  {
    name: 'http-hosts',
    field: 'httpHosts',
    environment: 'KEYVAL_HTTP_HOSTS',
    kind: list('comma-separated host names'),
    defaultValue: null,
    describe: 'additional names to accept in the Host header of plain HTTP requests',
  },
  {
    name: 'http-origins',
    field: 'httpOrigins',
    environment: 'KEYVAL_HTTP_ORIGINS',
    kind: list('comma-separated, such as https://app.example.com'),
    defaultValue: null,
    describe: 'origins whose web pages may access the node from a browser',
  },
  {
    name: 'http-prefix-delete',
    field: 'httpPrefixDelete',
    environment: 'KEYVAL_HTTP_PREFIX_DELETE',
    kind: choice(prefixDeleteModes),
    defaultValue: 'path',
    describe:
      'whether an HTTP DELETE with a trailing slash deletes a prefix (path) or also needs ?all or ?prefix= (explicit)',
  },
  {
    name: 'ui',
    field: 'ui',
    environment: 'KEYVAL_UI',
    kind: choice(uiModes),
    defaultValue: 'on',
    describe: 'whether to serve the dashboard at /ui/',
  },
];
