/** `keyval scan` streams all keys, or the keys with a prefix, in no particular order. */
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { prefixOf } from '../shared/key.ts';
import { LISTING_DETAILS, printEntries } from '../shared/listing.ts';

/** The number of entries to request per page, unless `--limit` is lower. */
const PAGE_SIZE = 1000;

export const scan: Command = {
  name: 'scan',
  operands: [],
  summary: 'list keys and values in no particular order',
  details: LISTING_DETAILS,
  options: {
    prefix: valueOption('include only keys that start with this prefix'),
    'keys-only': flag('print only the keys'),
    limit: valueOption('maximum number of keys to list'),
  },
  examples: [
    ['keyval scan --prefix seat-', 'list the keys with a prefix and their values'],
    ['keyval scan --keys-only | wc -l', 'count keys'],
    ['keyval scan --output ndjson', 'print one JSON object per key'],
  ],
  async run({ values, format }) {
    const prefix = prefixOf(values) ?? '';
    const limit = values.integerInRange('limit', 1) ?? Number.POSITIVE_INFINITY;
    const options = { prefix, values: !values.flag('keys-only'), pageSize: Math.min(limit, PAGE_SIZE) };
    await withClient(values, (client) => printEntries(client.scan(options), format, limit));
  },
};
