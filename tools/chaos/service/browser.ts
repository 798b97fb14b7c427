/**
 * Stands in for a browser tab. It runs the script of the example's page with Node's EventSource, which needs a process
 * with `--experimental-eventsource`, and replies to each question with the banners that its tabs display.
 */
import { runInNewContext } from 'node:vm';
import { answerQuestions } from '../../child.ts';

/** Opens a tab with this name and page. Null only reads the banners. */
export type BrowserQuestion = { readonly tab: string; readonly html: string } | null;

const banners = new Map<string, { textContent: string }>();

answerQuestions<BrowserQuestion>(async (question) => {
  if (question !== null) {
    const banner = { textContent: '' };
    banners.set(question.tab, banner);
    const [, script = ''] = /<script>(.*)<\/script>/s.exec(question.html) ?? [];
    runInNewContext(script, { EventSource, document: { getElementById: () => banner } });
  }
  return Object.fromEntries([...banners].map(([tab, { textContent }]) => [tab, textContent]));
});
