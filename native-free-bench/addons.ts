/**
 * Lists the native add-ons (`.node` files) loaded in this process, and detects whether Node.js has add-ons disabled.
 */

interface Report {
  readonly sharedObjects: readonly string[];
}

export function loadedAddons(): string[] {
  // Skip the reverse DNS lookups for open sockets, which are slow and not needed here.
  (process.report as { excludeNetwork?: boolean }).excludeNetwork = true;
  const { sharedObjects } = process.report.getReport() as unknown as Report;
  return sharedObjects.filter((path) => path.endsWith('.node'));
}

/**
 * Returns true if Node.js has native add-ons disabled in this process or thread. Tries to load a file that does not
 * exist, and checks the error code.
 */
export function areAddonsRefused(): boolean {
  try {
    process.dlopen({ exports: {} }, '/there-is-no-such-file.node');
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ERR_DLOPEN_DISABLED';
  }
  return false;
}
