// Ranks the site's search results with lunr. `make docs` puts both in place of Zensical's search worker,
// which needs every word of a query in one section, and so finds nothing for a question or a pasted error.
// It also defines SYNONYMS, from agent/cli/runbook/synonyms.py.
// The messages are those of Zensical's search dialog; tests/manual/test_site.py tries them in a browser.

const [SETUP, READY, QUERY, RESULT] = [0, 1, 2, 3];
const MAX_RESULTS = 30;
const CLAUSE_CHARACTERS = 60;

// By a page's name in the navigation, or else its tab's. The first pages, the tasks and the runbook weigh 1.
const WEIGHTS = { Home: 0.8, Reference: 0.8, "How it works": 0.6, Benchmarks: 0.4, Changelog: 0.3 };

// An operator's phrase, and the manual's words. It is replaced in the query, because its own words mean something else.
const PHRASES = [
  [/\b(turn|switch|power)\w* (off(?= (\w+ ){0,2}cluster)|(\w+ ){0,2}cluster off)\b/gi, "shut the cluster down"],
  [/\btak(e|ing) over(?= (\w+ ){0,3}cluster)/gi, "migrate"],
  [/\b(s3|ec2|aws|iam)( \w+)? (access ?)?(denied|forbidden|403)\b/gi, "$1 AccessDenied, denied a call of the agent"],
  [/\bcustomer[ -]managed\b/gi, "your own KMS"],
  [/\b(different|multiple|several|multi)[ -](?=region|zone|az)/gi, ""],
];

// Words with which a question is asked, beside lunr's stop words. They are rare in a manual, so each would outweigh the subject.
const FILLERS = new Set(`able anyone anybody best better correct correctly easiest easy explain good guide hello help hi idea issue issues
  know please possible problem problems procedure proper properly provide question really recommended right safely someone something thanks
  tried trying understand want way ways`.split(/\s+/));

// The name of an alert, a reason or a wait, where it begins a list item of the runbook, or is in an entry's last line.
const DESCRIBED = /(?<=<li>\s*|Alerts: (?:<code>[\w-]+<\/code>, )*)<code>(Etcd\w+|\w+-[\w-]+)<\/code>(?=[:,.])/g;

let index, vocabulary, sectionWords, entryOfName;

// Returns the words with their positions. A name such as EtcdDiskLow counts both whole and in parts.
// "Auto Scaling" is one word: it is on most pages, and would hide those on scaling.
function tokens(html) {
  const text = html.replace(/<[^>]*>|&\w+;/g, markup => " ".repeat(markup.length));
  const token = (word, start) =>
    new lunr.Token(word.toLowerCase().replace(/[ -]/, ""), { range: { start, end: start + word.length, value: word.length } });
  return [...text.matchAll(/auto[ -]scaling|\d+(\.\d+)+|[a-z\d]{2,}/gi)].flatMap(({ 0: word, index: start }) => {
    const parts = word.split(/(?<=[a-z])(?=[A-Z])/);
    return [...new Set([word, ...parts])].map(part => token(part, start + word.indexOf(part)));
  });
}

function build(sections) {
  sectionWords = sections.map(({ title, text }) => tokens(`${title} ${text}`).join(" "));
  const names = ({ location, text }) => (location.includes("/operate.html") ? [...text.matchAll(DESCRIBED)] : []);
  entryOfName = new Map(sections.flatMap((section, id) => names(section).map(found => [tokens(found[1]).join(" "), id])));
  vocabulary = lunr.TokenSet.fromArray([...new Set(sectionWords.join(" ").split(" "))].sort());
  index = lunr(builder => {
    builder.tokenizer = tokens;
    builder.metadataWhitelist = ["range"];
    builder.field("title", { boost: 2 });
    builder.field("text");
    builder.field("above"); // the page's name, and the heading over a subsection
    let chapter;
    sections.forEach(({ title, text, path, level }, id) => {
      if (level <= 2) chapter = title;
      if (!title) return;
      const boost = WEIGHTS[path.at(-1)] ?? WEIGHTS[path[0]] ?? 1;
      const above = `${path.at(-1) ?? ""} ${level > 2 ? chapter : ""}`;
      builder.add({ id, title, text, above }, { boost });
    });
  });
}

// Returns BM25's weight of a word that has these hits.
function rarity(hits) {
  const sections = new Set(hits.map(hit => hit.ref)).size;
  return Math.log((sectionWords.length + 1) / (sections + 0.5));
}

// Returns the hits of synonyms, scored as if they were one word. Otherwise a stray "node" would outweigh every "member".
function asOneWord(hitsOfEach) {
  const together = rarity(hitsOfEach.flat());
  return hitsOfEach.flatMap(hits => {
    const share = together / rarity(hits);
    return hits.map(hit => ({ ...hit, score: hit.score * share }));
  });
}

// Returns the hits of one word, by its stem. A word that no page has is completed, or else corrected by one letter.
function find(word) {
  const hits = words => words.flatMap(each => index.query(query => query.term(each)));
  const synonyms = SYNONYMS.get(word) ?? SYNONYMS.get(word.replace(/s$/, ""));
  const exact = asOneWord([word, ...(synonyms?.split(" ") ?? [])].map(each => hits([each])));
  if (exact.length) return exact;
  const completed = vocabulary.intersect(lunr.TokenSet.fromString(`${word}*`)).toArray();
  if (completed.length || word.length < 6) return hits(completed);
  return hits(vocabulary.intersect(lunr.TokenSet.fromFuzzyString(word, 1)).toArray());
}

// Returns the places of one hit in a field.
function places(hit, field) {
  return Object.values(hit.matchData.metadata).flatMap(term => term[field]?.range ?? []);
}

// Returns the most words of the query that follow one of them within a clause. A long section has many words by chance, but far apart.
function neighbours(hits) {
  const counts = ["title", "text"].flatMap(field => {
    const startsOfEach = hits.map(hit => places(hit, field).map(place => place.start));
    const inClause = first => startsOfEach.filter(starts => starts.some(at => at >= first && at < first + CLAUSE_CHARACTERS));
    return startsOfEach.flat().map(first => inClause(first).length - 1);
  });
  return Math.max(0, ...counts);
}

// Returns the best sections. Each word that a section has raises its rank, more so near another, and so does each run of three words, as from a quoted error.
// A query that is only a name puts that name's entry first.
function search(input) {
  const reworded = PHRASES.reduce((text, [phrase, ours]) => text.replace(phrase, ours), input);
  const words = tokens(reworded).map(String);
  const runs = words.slice(2).map((_, at) => words.slice(at, at + 3).join(" "));
  const found = sectionWords.map((text, id) => ({ id, hits: [], quoted: runs.filter(run => text.includes(run)).length }));
  const meaningful = words.filter(lunr.stopWordFilter);
  const subject = meaningful.filter(word => !FILLERS.has(word));
  for (const word of new Set(subject.length ? subject : meaningful)) {
    const bestOfEachSection = new Map(find(word).sort((a, b) => a.score - b.score).map(hit => [hit.ref, hit]));
    bestOfEachSection.forEach((hit, id) => found[id].hits.push(hit));
  }
  const score = ({ hits, quoted }) => (hits.length + neighbours(hits) + quoted) * hits.reduce((sum, hit) => sum + hit.score, 0);
  const named = ({ id }) => id === entryOfName.get(words.join(" "));
  const scored = found.map(section => ({ ...section, score: score(section) })).filter(section => section.score);
  const best = scored.sort((a, b) => named(b) - named(a) || b.score - a.score).slice(0, MAX_RESULTS);
  return best.map(({ id, hits }) => ({ id, matches: ["title", "text"].map(field => highlights(hits, field)) }));
}

function highlights(hits, field) {
  const all = hits.flatMap(hit => places(hit, field));
  const ranges = []; // in order and without overlaps, which the dialog would show twice
  for (const range of all.sort((a, b) => a.start - b.start || b.end - a.end))
    if (range.start >= (ranges.at(-1)?.end ?? 0)) ranges.push(range);
  return { field, value: { highlight: { ranges } } };
}

self.onmessage = ({ data: { type, data } }) => {
  if (type === SETUP) {
    build(data.items);
    self.postMessage({ type: READY });
  } else if (type === QUERY) {
    const items = search(data.input);
    self.postMessage({ type: RESULT, data: { items, pagination: { total: items.length } } });
  }
};
