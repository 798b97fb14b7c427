/**
 * Gives recipes and adapters a client's keys with string values, whatever codec and read mode the application chose. It
 * uses the client's session and connections.
 */
import type { ClientCore } from '../client-core.ts';
import { stringCodec } from '../input/codecs.ts';
import { freshReadFlagsOf } from '../requests/key-requests.ts';
import { ClientView } from './client-view.ts';

/** @internal */
export type TextView = ClientView<string>;

/** @internal */
export function createTextView(core: ClientCore<unknown>): TextView {
  const readFlags = freshReadFlagsOf(core.settings.readFlags);
  return new ClientView(core, { ...core.settings, codec: stringCodec, readFlags });
}
