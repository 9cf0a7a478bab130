//! Minimizes a failing test sequence to the steps needed to reproduce the failure.

/// Minimizes `items` by removing progressively smaller chunks, keeping each removal for which `fails` still returns
/// true. The last item is never removed.
pub(super) fn shrink<T: Clone>(
    mut items: Vec<T>,
    mut fails: impl FnMut(&[T]) -> anyhow::Result<bool>,
) -> anyhow::Result<Vec<T>> {
    let mut run = items.len() / 2;
    while run > 0 {
        let mut end = items.len() - 1;
        while end > 0 {
            let start = end.saturating_sub(run);
            let mut candidate = items.clone();
            candidate.drain(start..end);
            if fails(&candidate)? {
                items = candidate;
            }
            end = start;
        }
        run /= 2;
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_needed_items_remain() {
        let shrunk = shrink((0..30).collect(), |items| Ok(items.contains(&3) && items.contains(&17)));
        assert_eq!(shrunk.unwrap(), [3, 17, 29]);
    }
}
