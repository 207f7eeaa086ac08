import { expect, test } from 'vitest';
import { renderChart } from '../../bench/contention/chart.js';

test('the chart draws pauses to scale, and leaves out what was not measured', () => {
  const subjects = ['ours', 'a <b>', 'missing'].map((label) => ({ label }));
  const rows = [{ summaries: [{ median: 100 }, { median: 1000 }, undefined] }];
  const chart = renderChart(['freeze', 'queue1'].map((id) => ({ id, title: id, subjects, rows })));
  expect([...chart.matchAll(/width="(\d+)" height="18"/g)].map(([, width]) => width)).toEqual(['46', '460']);
  expect(chart).toContain('a &lt;b>');
  expect(chart).not.toMatch(/missing|queue1/);
});
