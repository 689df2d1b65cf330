import { formatBytes, formatExactBytes, parseBytes } from "./format";
import { NumberField, type NumberFieldProps } from "./number_field";

/** A size such as `10 GiB`. */
export function BytesInput(props: NumberFieldProps) {
  return (
    <NumberField
      placeholder="For example 10 GiB"
      {...props}
      parse={parseBytes}
      format={formatExactBytes}
      advice={`Write a size${props.min ? ` of at least ${formatBytes(props.min)},` : ""} such as 500 MiB or 10 GiB.`}
    />
  );
}
