/** Validates the connection settings of `--store` without connecting, so that `--check-config` can report them. */
import { storeName } from '../../durable/store-url.ts';
import { resolveSettings } from '../../io/store/libpq/settings.ts';
import type { CheckedNodeOptions } from '../../server/node-options.ts';

export function checkStoreSettings(
  checked: CheckedNodeOptions | null,
  environment: NodeJS.ProcessEnv,
): { readonly problems: readonly string[]; readonly warnings: readonly string[] } {
  const place = checked?.store?.place;
  if (place?.kind !== 'shared') return { problems: [], warnings: [] };
  try {
    const { warnings } = resolveSettings(place.url, environment);
    return { problems: [], warnings: warnings.map((warning) => `--store: ${warning}`) };
  } catch (cause) {
    return { problems: [`--store ${storeName(place)}: ${(cause as Error).message}`], warnings: [] };
  }
}
