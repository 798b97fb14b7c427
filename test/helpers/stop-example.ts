/**
 * Stops a long-running example of the manual as a process manager would. Load it with `node --import`.
 *
 * The process receives SIGTERM shortly after it starts to listen for that signal, so a slow start cannot kill it. A
 * program that ends earlier is not delayed.
 */
const RUN_MS = 1500;

process.on('newListener', function onNewListener(event: string | symbol): void {
  if (event !== 'SIGTERM') return;
  process.off('newListener', onNewListener);
  setTimeout(() => process.kill(process.pid, 'SIGTERM'), RUN_MS).unref();
});
