//! DEL, UNLINK, EXISTS, TYPE, TOUCH.

use predis_resp::Reply;

use super::length;
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// `DEL key [key ...]`, `UNLINK key [key ...]`. Memory is freed at once in both.
pub(crate) fn del(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let mut deleted = 0;
    for key in store.prefetch(request.args[1..].iter().copied()) {
        if store.lookup(key).is_some() {
            store.delete(key);
            deleted += 1;
        }
    }
    Ok(Reply::Integer(deleted))
}

/// `EXISTS key [key ...]`. A key named twice counts twice.
pub(crate) fn exists(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = store.prefetch(request.args[1..].iter().copied());
    let found = keys.into_iter().filter(|key| store.peek(*key).is_some()).count();
    Ok(Reply::Integer(length(found)))
}

/// `TYPE key`
pub(crate) fn type_name(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.peek(request.key());
    Ok(Reply::simple(found.map_or("none", |at| store.entry(at).type_name())))
}

/// `TOUCH key [key ...]`
pub(crate) fn touch(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let keys = store.prefetch(request.args[1..].iter().copied());
    let found = keys.into_iter().filter(|key| store.read(*key).is_some()).count();
    Ok(Reply::Integer(length(found)))
}
