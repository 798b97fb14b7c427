/** `npm run simulate`: runs the cluster simulator, or the program that the first argument names. */
const program = ['gossip', 'campaign'].includes(process.argv[2] ?? '') ? process.argv.splice(2, 1)[0] : null;
if (program === 'gossip') await import('./gossip.ts');
else if (program === 'campaign') await import('./campaign/campaign.ts');
else await import('./simulate.ts');
