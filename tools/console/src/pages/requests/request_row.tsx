import { Badge, UnstyledButton } from "@mantine/core";
import { callerName, errorMessageOf, failedKeysOf } from "../../admin/live_requests";
import type { LiveRequest } from "../../admin/types";
import { pageLink, TextLink } from "../../router";
import { bucketNameProblem } from "../../s3/names";
import { formatBytes, formatClockTime, formatMicros } from "../../ui/format";

export function RequestHeader() {
  return (
    <div role="row" className="request-row request-header">
      <span role="columnheader" className="request-wide">
        Time
      </span>
      <span role="columnheader">Status</span>
      <span role="columnheader">Request</span>
      <span role="columnheader" className="numeric">
        Duration
      </span>
      <span role="columnheader" className="request-wide">
        Sender
      </span>
    </div>
  );
}

interface RequestRowProps {
  request: LiveRequest;
  hasNode: boolean;
  onOpen: () => void;
}

/** Two lines in each column. A click anywhere but on the link opens the details. */
export function RequestRow({ request, hasNode, onOpen }: RequestRowProps) {
  const { time, node, client, operation, status, error, durationUs, receivedBytes, sentBytes } = request;
  const [failed] = failedKeysOf(request);
  return (
    <div className="request-row">
      <span role="cell" className="request-wide">
        <span>{formatClockTime(new Date(time))}</span>
        {hasNode && <small title={node}>{node}</small>}
      </span>
      <span role="cell">
        <StatusBadge status={failed?.status ?? status} />
        {error && <small title={errorMessageOf(request) ?? error}>{error}</small>}
      </span>
      <span role="cell">
        <UnstyledButton className="request-open" onClick={onOpen} aria-haspopup="dialog">
          {operation}
        </UnstyledButton>
        <ResourceLink bucket={request.bucket} name={failed?.key ?? request.key} />
      </span>
      <span role="cell" className="numeric">
        <span className={request.longestWait && "slow-duration"}>{formatMicros(durationUs)}</span>
        <small>{formatBytes(receivedBytes + sentBytes)}</small>
      </span>
      <span role="cell" className="request-wide">
        <span>{callerName(request)}</span>
        <small title={client ?? undefined}>{client}</small>
      </span>
    </div>
  );
}

export function StatusBadge({ status }: { status: number }) {
  const color = status >= 500 ? "red" : status >= 400 ? "yellow" : "green";
  return (
    <Badge variant="light" color={color}>
      {status}
    </Badge>
  );
}

/** To the object browser, if the name is one that a bucket can have. */
function ResourceLink({ bucket, name: key }: { bucket: string; name: string }) {
  if (!bucket) return null;
  const name = key ? `${bucket}/${key}` : bucket;
  if (bucketNameProblem(bucket)) return <small title={name}>{name}</small>;
  const prefix = key.slice(0, key.lastIndexOf("/") + 1);
  const object = key === prefix ? undefined : key;
  return (
    <TextLink href={pageLink(["buckets", bucket], { prefix, object })} title={name}>
      {name}
    </TextLink>
  );
}
