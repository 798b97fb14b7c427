/**
 * Preloaded with `--expose-gc` into the nodes under attack. SIGUSR2 triggers a full garbage collection, so that the
 * tool can measure the memory that a node really retains.
 */
process.on('SIGUSR2', () => globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' }));
