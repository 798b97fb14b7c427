/** `npm run simulate`: runs the cluster simulator, or the gossip simulator if the first argument is `gossip`. */
if (process.argv[2] === 'gossip') {
  process.argv.splice(2, 1);
  await import('./gossip.ts');
} else await import('./simulate.ts');
