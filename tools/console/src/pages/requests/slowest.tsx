import { Button, Group, List, Skeleton, Text, TextInput, UnstyledButton } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { getSlowRequests } from "../../admin/client";
import { frequentCauses, ofLastHour, shortReason } from "../../admin/slow_requests";
import type { SlowRequest } from "../../admin/types";
import { goTo, pageLink } from "../../router";
import { currentSession } from "../../session/session";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { formatBytes, formatClockTime, formatMicros, plural } from "../../ui/format";
import { Gauge, Search } from "../../ui/icons";
import { Page } from "../../ui/page";
import { unlessRefused } from "../../ui/queries";
import { Section } from "../../ui/section";
import { VirtualRows } from "../../ui/virtual_rows";
import { SlowRequestDetails } from "./request_details";
import { RequestTabs } from "./request_tabs";
import { StallSection } from "./stalls";

const ROW_HEIGHT = 56;
const CAUSES_SHOWN = 3;

function open(requestId?: string) {
  goTo(pageLink(["requests", "slow"], { request: requestId }));
}

export function Slowest({ selected }: { selected?: string }) {
  const { data, error, refetch } = useQuery({
    queryKey: ["slow requests"],
    queryFn: async () => ofLastHour(await getSlowRequests(), Date.now() + currentSession().clockOffsetMs),
    refetchInterval: unlessRefused(10_000),
  });
  return (
    <Page title="Live requests" about="What slow requests waited for, on all nodes. They are always recorded.">
      <RequestTabs shown="slow" />
      {error && <ErrorNotice error={error} what="see the slow requests" retry={refetch} />}
      {!data && !error && <Skeleton h={400} />}
      {data && data.length > 0 && <Causes requests={data} />}
      {data && <StallSection />}
      {data && (
        <Section p={0} className="section requests">
          <FindRequest />
          {data.length === 0 && (
            <EmptyState icon={Gauge} title="No request was slow in the last hour">
              Requests that take longer than 20 ms appear here.
            </EmptyState>
          )}
          {data.length > 0 && (
            <div role="table" aria-label="Slow requests" aria-rowcount={data.length + 1}>
              <Header />
              <VirtualRows
                count={data.length}
                rowHeight={ROW_HEIGHT}
                keyOf={index => data[index]?.requestId ?? index}
                render={index => data[index] && <Row request={data[index]} />}
              />
            </div>
          )}
        </Section>
      )}
      <SlowRequestDetails
        requestId={selected}
        request={data?.find(({ requestId }) => requestId === selected)}
        onClose={() => open()}
      />
    </Page>
  );
}

/** What a single disk does to many requests is seen here at once. */
function Causes({ requests }: { requests: SlowRequest[] }) {
  return (
    <Section title="What they waited for most often">
      <List size="sm" spacing={4}>
        {frequentCauses(requests)
          .slice(0, CAUSES_SHOWN)
          .map(({ name, requests: count }) => (
            <List.Item key={name} style={{ overflowWrap: "anywhere" }}>
              {plural(count, "request")}: {name}
            </List.Item>
          ))}
      </List>
    </Section>
  );
}

function FindRequest() {
  const [id, setId] = useState("");
  const isId = /^[0-9a-f]{1,16}$/i.test(id.trim());
  return (
    <form
      onSubmit={event => {
        event.preventDefault();
        if (isId) open(id.trim().toUpperCase().padStart(16, "0"));
      }}
    >
      <Group p="md" gap="sm" align="flex-end">
        <TextInput
          label="Request id"
          description="Clients get it in the header x-amz-request-id."
          leftSection={<Search size={16} />}
          value={id}
          onChange={event => setId(event.currentTarget.value)}
          flex="0 1 20rem"
        />
        <Button type="submit" variant="default" disabled={!isId}>
          Explain
        </Button>
      </Group>
    </form>
  );
}

function Header() {
  return (
    <div role="row" className="request-row slow-row request-header">
      <span role="columnheader" className="numeric">
        Duration
      </span>
      <span role="columnheader">Request and cause</span>
      <span role="columnheader" className="request-wide">
        Time
      </span>
    </div>
  );
}

function Row({ request }: { request: SlowRequest }) {
  const { time, node, requestId, operation, bucket, key, durationUs, receivedBytes, sentBytes } = request;
  const reason = shortReason(request);
  const subject = key ? `${bucket}/${key}` : bucket;
  return (
    <div className="request-row slow-row">
      <span role="cell" className="numeric">
        <span>{formatMicros(durationUs)}</span>
        <small>{formatBytes(receivedBytes + sentBytes)}</small>
      </span>
      <span role="cell">
        <UnstyledButton className="request-open" onClick={() => open(requestId)} aria-haspopup="dialog">
          {operation}
          {subject && (
            <Text span size="sm" ml={8}>
              {subject}
            </Text>
          )}
        </UnstyledButton>
        <small title={reason}>{reason}</small>
      </span>
      <span role="cell" className="request-wide">
        <span>{formatClockTime(new Date(time))}</span>
        {node && <small title={node}>{node}</small>}
      </span>
    </div>
  );
}
