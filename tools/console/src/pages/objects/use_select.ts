import { useEffect, useRef, useState } from "react";
import type { ObjectName } from "../../s3/names";
import { type SelectInput, selectObject } from "../../s3/select";
import { QueryResult } from "./query_result";

export interface SelectRun {
  state: "running" | "complete" | "full" | "cancelled" | "failed";
  /** It grows while the query runs. */
  result: QueryResult;
  /** Undefined until the server has said it. */
  scannedBytes?: number;
  error?: unknown;
}

/** Runs one query at a time. It is stopped when the table is full, or the component is removed. */
export function useSelect(name: ObjectName) {
  const [run, setRun] = useState<SelectRun>();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);

  const start = async (sql: string, input: SelectInput) => {
    if (running.current) return;
    const stop = new AbortController();
    running.current = stop;
    const result = new QueryResult();
    let scannedBytes: number | undefined;
    const show = (state: SelectRun["state"], error?: unknown) => setRun({ state, result, scannedBytes, error });
    show("running");
    try {
      for await (const event of selectObject(name, sql, input, stop.signal)) {
        if ("records" in event) for (const record of event.records) result.add(record);
        else scannedBytes = event.scannedBytes;
        if (result.hasMoreRows) break;
        show("running");
      }
      show(result.hasMoreRows ? "full" : "complete");
    } catch (error) {
      show(stop.signal.aborted ? "cancelled" : "failed", error);
    } finally {
      stop.abort();
      running.current = undefined;
    }
  };
  return { run, start, cancel: () => running.current?.abort() };
}
