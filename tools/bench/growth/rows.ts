/** All rows of the growth table, by the name that `--rows` takes. */
import { clientRows } from './client-rows.ts';
import { nodeRows } from './node-rows.ts';
import type { Row } from './row.ts';

export const rows: Readonly<Record<string, Row>> = { ...clientRows, ...nodeRows };
