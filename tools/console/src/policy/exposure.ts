/** Asks before objects get names that strangers can reach, or leave such names. Public rules and links belong to names. */

import { getExposure, listLinksTo } from "../admin/client";
import type { BucketRights, LinkInfo } from "../admin/types";
import { getText } from "../s3/documents";
import { folderOf, snapshotOfBucket } from "../s3/names";
import { requireConsent } from "../ui/consent";
import { isDenied } from "../ui/errors";
import { grantsOf, isDownloadable } from "./public_folders";

export interface Transfer {
  bucket: string;
  toBucket: string;
  isMove: boolean;
  /** The present and the new names. With `isPrefix`, they stand for all keys that begin with them. */
  paths: { from: string; to: string; isPrefix: boolean }[];
}

/** What opens the objects of a bucket to people without a key, as far as the user may know it. */
export interface Openings {
  policy?: string;
  /** Whether the bucket is public in a way that the user may not read. */
  isPartlyPublic?: boolean;
  links: Pick<LinkInfo, "key" | "sharesOneContent">[];
  /** Whether the target has links whose names the user may not see. */
  hasUnnamedLinks?: boolean;
  /** Whether the request for the links has failed. */
  lacksLinks?: boolean;
}

/** More sentences do not fit into the browser's question. */
const SENTENCES_MAX = 5;

/** Throws if the user declines. */
export async function confirmExposure(transfer: Transfer): Promise<void> {
  const { bucket, toBucket } = transfer;
  const folders = new Set(transfer.paths.map(({ to }) => (to.endsWith("/") ? to : folderOf(to))));
  const target = await openingsOf(toBucket, folders);
  const source = bucket === toBucket ? target : await openingsOf(bucket, []);
  const sentences = describeExposure(transfer, source, target);
  if (sentences.length === 0) return;
  const others = sentences.length - SENTENCES_MAX;
  const lines = [...sentences.slice(0, SENTENCES_MAX), ...(others > 0 ? [`And ${others} more.`] : [])];
  requireConsent(`${lines.join("\n")}\n\nContinue?`);
}

/** Somebody who may not read the policy, or not list all links, gets what the server tells uploaders about `folders`. */
async function openingsOf(bucket: string, folders: Iterable<string>): Promise<Openings> {
  if (snapshotOfBucket(bucket)) return { links: [] };
  const ifDenied = <T>(answer: Promise<T>, instead: () => Promise<T>) =>
    answer.catch(error => (isDenied(error) ? instead() : Promise.reject(error)));
  let asked: Promise<BucketRights[]> | undefined;
  const exposures = () => {
    asked ??= Promise.all([...folders].map(folder => getExposure(bucket, folder)));
    return asked;
  };
  type Links = Pick<Openings, "links" | "hasUnnamedLinks" | "lacksLinks">;
  const allLinks = listLinksTo(bucket, true).then(links => ({ links }));
  const knownLinks = async () => {
    const [own, told] = await Promise.all([listLinksTo(bucket, false), exposures()]);
    const others = told.flatMap(({ linkedPaths = [] }) => linkedPaths.map(key => ({ key, sharesOneContent: false })));
    return { links: [...own, ...others], hasUnnamedLinks: told.some(rights => rights.hasUnnamedLinks) };
  };
  const isOpen = (rights: BucketRights) => rights.mayBePublic || (rights.public ?? "none") !== "none";
  const [links, rules] = await Promise.all([
    ifDenied<Links>(allLinks, knownLinks).catch((): Links => ({ links: [], lacksLinks: true })),
    ifDenied<Pick<Openings, "policy" | "isPartlyPublic">>(
      getText(bucket, "policy").then(policy => ({ policy })),
      async () => ({ isPartlyPublic: (await exposures()).some(isOpen) }),
    ),
  ]);
  return { ...rules, ...links };
}

/** Whether a link to the file or folder `linked` leads to `key`. */
export function leadsTo(linked: string, key: string): boolean {
  return linked === key || (/(^|\/)$/.test(linked) && key.startsWith(linked));
}

/** Says who can reach the objects afterwards but cannot now, and what stays with the former names. */
export function describeExposure(transfer: Transfer, source: Openings, target: Openings): string[] {
  const { bucket, toBucket, isMove, paths } = transfer;
  const staysInBucket = bucket === toBucket;
  const sentences = paths.flatMap(({ from, to, isPrefix }) => {
    const publicAt = ({ policy }: Openings, name: string, path: string) =>
      grantsOf(policy, name, path).filter(({ reach, start }) => isPrefix || reach !== "part" || start === path);
    const linksAt = ({ links }: Openings, path: string) =>
      links.filter(({ key }) => leadsTo(key, path) || (isPrefix && key.startsWith(path)));
    const [before, after] = [publicAt(source, bucket, from), publicAt(target, toBucket, to)];
    const hadBefore = (ability: string) =>
      ability === "read"
        ? isDownloadable(source.policy, bucket, from)
        : before.some(({ reach, abilities }) => reach === "whole" && abilities.some(had => had === ability));
    const opened = after.filter(({ abilities }) => !abilities.every(hadBefore));
    const said = opened.map(({ reach, start }) =>
      reach === "unclear"
        ? `The policy of ${toBucket} may open the new names to anybody, depending on its conditions.`
        : `${toBucket}/${start} is public: strangers can reach what arrives there.`,
    );
    if (target.lacksLinks) said.push(`The server has not said whether the new names in ${toBucket} have a link.`);
    if (target.hasUnnamedLinks) said.push(`The new names in ${toBucket} may have a link that you cannot see.`);
    if (target.isPartlyPublic) said.push(`Parts of ${toBucket} are public: strangers may reach the new names.`);
    for (const { key, sharesOneContent } of linksAt(target, to)) {
      if (sharesOneContent || (staysInBucket && leadsTo(key, from))) continue;
      said.push(`${toBucket}/${key} has a link: everybody who has the link can read what arrives there.`);
    }
    if (!isMove) return said;
    for (const { start } of before.filter(({ start }) => start.startsWith(from) || `${start}/` === from)) {
      said.push(
        `The name ${bucket}/${start} stays public: its public URLs stop working, and whatever gets that name later is public.`,
      );
    }
    for (const { key, sharesOneContent } of linksAt(source, from).filter(({ key }) => key.startsWith(from))) {
      const later = sharesOneContent ? "" : ", and shares whatever gets that name later";
      said.push(`The link to ${bucket}/${key} stays with the former name${later}.`);
    }
    return said;
  });
  return [...new Set(sentences)];
}
