/** Loaded into the nodes under attack, with `--expose-gc`: on SIGUSR2 V8 gives back all that the node does not hold. */
process.on('SIGUSR2', () => globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' }));
