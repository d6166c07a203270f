// The jobs of the cluster: backups, archived logs, standbys and subscribers of PostgreSQL.

import { perform } from "../client/actions.js";
import { ask, ON_SYSTEM } from "../client/api.js";
import { duration } from "../client/values.js";
import { button, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";

const HEADS = ["Job", "State", "Last success", "Lag", "Details", ""];

/** The rows of the jobs that the user may see. */
export const listJobs = (signal) => ask("CALL rayft.cluster.jobs()", {}, { ...ON_SYSTEM, signal });

/** A sentence about the jobs that need attention; empty if none does. */
export function jobAlert(jobs) {
  const ids = jobs instanceof Error ? [] : jobs.filter((job) => !job.healthy).map((job) => job.id);
  if (ids.length > 1) return `${ids.length.toLocaleString()} jobs need attention.`;
  return ids.length ? `The job ${ids[0]} needs attention.` : "";
}

/** The table of jobs, or nothing if there are none. `refresh()` is called after a change. */
export function jobCard(jobs, sorting, refresh) {
  if (jobs instanceof Error)
    return h("p", { class: "faint" }, `Jobs are not shown. ${jobs.message}`);
  const rows = jobs.map((job) => [
    h("div", { class: "job" }, h("strong", { class: "short" }, job.id), h("p", {}, subjectOf(job))),
    h("span", { class: job.healthy ? null : "error short" }, job.state),
    job.last_success
      ? { number: Date.parse(job.last_success), text: timeOf(job.last_success) }
      : "never",
    { number: job.lag_seconds, text: duration(job.lag_seconds) },
    h("div", { class: "job" }, detailsOf(job)),
    job.healthy
      ? ""
      : button("Forget", () => forget(job, refresh), { "aria-label": `Forget ${job.id}` }),
  ]);
  return rows.length > 0 && tableCard("Jobs", HEADS, rows, sorting);
}

const timeOf = (text) => new Date(text).toLocaleString();

const subjectOf = ({ name, database, group }) =>
  [name, database && `database ${database}`, group && `group ${group}`].filter(Boolean).join(", ");

function detailsOf(job) {
  const error = job.last_error && `Last error, ${timeOf(job.last_error_time)}: ${job.last_error}`;
  return [
    job.set_aside > 0 &&
      h("p", { class: "warning" }, `Dead letters: ${job.set_aside.toLocaleString()}`),
    job.detail && h("p", {}, job.detail),
    error && h("p", { class: job.healthy ? "faint" : "error" }, error),
    !job.healthy && h("p", { class: "faint" }, `Last report: ${timeOf(job.last_report)}`),
  ];
}

function forget({ id }, refresh) {
  return perform({
    question: `Forget ${id}?`,
    verb: "Forget",
    details: ["Nothing warns of this job any more. If it still runs, it comes back."],
    doing: `Forgetting ${id}`,
    work: async () => {
      await ask("CALL rayft.cluster.forgetJob($id)", { id }, ON_SYSTEM);
      return `Forgot the job ${id}.`;
    },
    after: refresh,
  });
}
