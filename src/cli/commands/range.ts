/** `keyval range` streams the keys of a range in byte order. */
import { spanOf } from '../../client/requests/key-span.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { prefixOf } from '../shared/key.ts';
import { LISTING_DETAILS, printEntries } from '../shared/listing.ts';

export const range: Command = {
  name: 'range',
  operands: [],
  summary: 'list keys and values in byte order',
  details: `${LISTING_DETAILS} --from is the lower bound and --to the upper bound, also with --reverse.`,
  options: {
    prefix: valueOption('include only keys that start with this prefix'),
    from: valueOption('include only this key and greater ones'),
    to: valueOption('include only keys that are less than this key'),
    reverse: flag('start with the greatest key'),
    'keys-only': flag('print only the keys'),
    limit: valueOption('maximum number of keys to list'),
  },
  examples: [
    ['keyval range --prefix seat-', 'list the keys with a prefix in order'],
    [
      'keyval range --from seat-1 --to seat-5 --keys-only',
      'list the keys from seat-1 up to, but not including, seat-5',
    ],
    ['keyval range --prefix seat- --reverse --limit 1', 'print the greatest key with a prefix'],
  ],
  async run({ values, format }) {
    const limit = values.integerInRange('limit', 1) ?? Number.POSITIVE_INFINITY;
    const to = values.text('to');
    const options = {
      prefix: prefixOf(values) ?? '',
      from: values.text('from') ?? '',
      ...(to === undefined ? {} : { to }),
      reverse: values.flag('reverse'),
      values: !values.flag('keys-only'),
      limit,
    };
    spanOf(options); // Reports an invalid range before connecting.
    await withClient(values, (client) => printEntries(client.range(options), format, limit));
  },
};
