from tools.render_docs import reference

for name in reference.PAGES:
    (reference.FOLDER / name).write_text(reference.rendered(name), encoding="utf-8")
