//! Formats replies as redis-cli does on a terminal, and says what was left out of a long one.

use crate::keys::{
    reply::{Blob, Reply},
    text::quote,
};
use predis_resp::CommandId;

/// Formats the reply to a command, without a final line break.
pub(super) fn reply(id: CommandId, reply: &Reply) -> String {
    use CommandId::*;
    match (id, reply) {
        // These replies are reports for people.
        (
            Info | ClientInfo | ClientList | ClusterInfo | ClusterNodes | LatencyDoctor | Lolwut,
            Reply::Bulk(blob),
        ) => blob.to_text().replace("\r\n", "\n").trim_end().to_owned() + &omitted_bytes(blob),
        _ => {
            let mut text = String::new();
            write_reply(reply, 0, &mut text);
            text
        }
    }
}

/// Appends a reply whose lines after the first are indented by `indent` columns.
fn write_reply(reply: &Reply, indent: usize, text: &mut String) {
    match reply {
        Reply::Status(status) => *text += status,
        Reply::Error(line) => *text += &format!("(error) {line}"),
        Reply::Integer(number) => *text += &format!("(integer) {number}"),
        Reply::Nil => *text += "(nil)",
        Reply::Bulk(blob) => *text += &(quote(&blob.bytes) + &omitted_bytes(blob)),
        Reply::Omitted => *text += "... (the reply is too large)",
        Reply::Array { len: 0, .. } => *text += "(empty array)",
        Reply::Array { items, len } => {
            let width = items.len().to_string().len();
            let line_break = format!("\n{:indent$}", "");
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    *text += &line_break;
                }
                *text += &format!("{:width$}) ", index + 1);
                write_reply(item, indent + width + ") ".len(), text);
            }
            if items.len() < *len {
                if !items.is_empty() {
                    *text += &line_break;
                }
                *text += &format!("... ({} more elements)", len - items.len());
            }
        }
    }
}

fn omitted_bytes(blob: &Blob) -> String {
    if blob.is_truncated() {
        format!("... ({} more bytes)", blob.len - blob.bytes.len())
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_arrays_are_aligned() {
        let mut items = vec![Reply::Nil; 8];
        items.push(Reply::array(vec![
            Reply::Integer(-1),
            Reply::array(vec![Reply::bulk("a\n"), Reply::array(Vec::new())]),
        ]));
        items.push(Reply::array(vec![Reply::Status("OK".into()), Reply::Error("ERR no".into())]));
        let text = reply(CommandId::Eval, &Reply::array(items));
        let expected = [
            " 8) (nil)",
            " 9) 1) (integer) -1",
            r#"    2) 1) "a\n""#,
            "       2) (empty array)",
            "10) 1) OK",
            "    2) (error) ERR no",
        ];
        assert_eq!(text.lines().skip(7).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn what_is_left_out_is_counted() {
        let items = vec![Reply::bulk("a"), Reply::Bulk(Blob { bytes: "bc".into(), len: 10 })];
        let text = reply(CommandId::Lrange, &Reply::Array { items, len: 500 });
        assert_eq!(text, "1) \"a\"\n2) \"bc\"... (8 more bytes)\n... (498 more elements)");
    }

    #[test]
    fn reports_are_not_quoted() {
        let report = Reply::bulk("# Server\r\nport:1\r\n");
        assert_eq!(reply(CommandId::Info, &report), "# Server\nport:1");
        assert_eq!(reply(CommandId::Get, &report), r##""# Server\r\nport:1\r\n""##);
    }
}
