let held = 0;

// Replaces the part of the page that changes. That has no controls, so neither focus nor input is lost.
async function refresh() {
    try {
        const answer = await fetch(location.href, { signal: AbortSignal.timeout(15000) });
        if (answer.status === 401) return location.reload();
        const fresh = new DOMParser().parseFromString(await answer.text(), "text/html").getElementById("fresh");
        const [shown, nodes] = [document.getElementById("fresh"), fresh.childNodes];
        // Text that is selected, a key to copy perhaps, stays for a few turns.
        const isSelected = !getSelection().isCollapsed && shown.contains(getSelection().anchorNode);
        held = isSelected ? (held + 1) % 6 : 0;
        if (!held) shown.replaceChildren(...nodes);
        document.getElementById("stale").hidden = true;
    } catch {
        document.getElementById("stale").hidden = false;
    }
    setTimeout(refresh, 3000);
}

if (document.getElementById("fresh")) setTimeout(refresh, 3000);
