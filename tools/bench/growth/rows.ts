/** All cases of the growth benchmark, keyed by the names that `--rows` accepts. */
import { clientRows } from './client-rows.ts';
import { nodeRows } from './node-rows.ts';
import type { Row } from './row.ts';

export const rows: Readonly<Record<string, Row>> = { ...clientRows, ...nodeRows };
