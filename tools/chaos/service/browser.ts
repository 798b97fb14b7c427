/**
 * Simulates a browser in a child process, which needs `--experimental-eventsource`. The example service's web page
 * shows a banner text that it updates through an EventSource. Each simulated tab runs the page's script, and the
 * process reports each tab's current banner text to its parent.
 */
import { runInNewContext } from 'node:vm';
import { answerQuestions } from '../../child.ts';

/**
 * A request from the parent process: open a tab with this name and HTML. Null only asks for the text that each open tab
 * displays.
 */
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
