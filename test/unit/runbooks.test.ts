import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { anchorOf } from '../support/manual.js';

const PAGE = 'docs/operate/troubleshooting.md';
const ALERT_NAME = /(?<=`)Repram[A-Z]\w+(?=`)/g;

const ALERTS = parse(readFileSync('deploy/prometheus/alerts.yaml', 'utf8'))
  .groups.flatMap(({ rules }) => rules)
  .map(({ alert, annotations }) => ({ name: alert, runbook: annotations.runbook }));

const MENTIONS = readFileSync(PAGE, 'utf8')
  .split(/^## /m)
  .flatMap((section) => {
    const [heading = ''] = section.split('\n');
    return (section.match(ALERT_NAME) ?? []).map((name) => ({ name, runbook: `${PAGE}#${anchorOf(heading)}` }));
  });

test.each(ALERTS)('the runbook of $name is a section that names the alert', (alert) => {
  expect(MENTIONS).toContainEqual(alert);
});

test('the troubleshooting page names each alert only in its runbook', () => {
  expect(MENTIONS).not.toEqual([]);
  for (const mention of MENTIONS) expect(ALERTS).toContainEqual(mention);
});
