# The contents of the packages. `build` assembles the files and fills in @…@; see docs/tasks/install.md.
name: etcd-asg-agent
arch: @ARCH@
platform: linux
version: @VERSION@
version_schema: none
release: 1
section: admin
priority: optional
maintainer: The etcd-asg-agent authors <etcd-asg-agent@localhost>
description: |
  Keeps one etcd cluster alive on an AWS Auto Scaling group.
  The agent with its own Python and libraries below /opt/etcd-asg-agent, its units, and its user. etcd itself is not in it.
license: Apache-2.0

scripts:
  postinstall: root/postinstall
  preremove: root/preremove
  postremove: root/postremove

deb:
  compression: zstd
rpm:
  compression: zstd
  buildhost: localhost # hides the build machine's name

# system_libraries.py finds the libraries. polkit must run JavaScript rules.
# The distributions' etcd packages have a unit of the same name, and start their own cluster when installed.
overrides:
  deb:
    depends: [@LIBRARIES@, systemd, dbus, polkitd, ca-certificates, tzdata]
    recommends: [curl | wget] # for install-etcd
    suggests: [bash-completion]
    conflicts: [etcd-server, etcd]
  rpm:
    depends: [@LIBRARIES@, systemd, dbus, polkit, ca-certificates, tzdata]
    conflicts: [etcd]

# Last, because `build` appends the links of layout.py.
contents:
  - {src: root/opt/etcd-asg-agent/, dst: /opt/etcd-asg-agent/, type: tree}
  # Without a mode, nfpm takes that of the link's target on the building machine, and may pack a folder instead.
  - {src: /opt/etcd-asg-agent/bin/etcd-asg-agent, dst: /usr/bin/etcd-asg-agent, type: symlink, file_info: &link {mode: 0777}}
  - {src: /opt/etcd-asg-agent/bin/install-etcd, dst: /usr/bin/install-etcd, type: symlink, file_info: *link}
  # Python uses the system's CAs and time zones, which the system's updates and its administrators keep current.
  - {src: /etc/ssl/certs/ca-certificates.crt, dst: /opt/etcd-asg-agent/python/ssl/cert.pem, type: symlink, file_info: *link, packager: deb}
  - {src: /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem, dst: /opt/etcd-asg-agent/python/ssl/cert.pem, type: symlink, file_info: *link, packager: rpm}
  - {src: /usr/share/zoneinfo, dst: /opt/etcd-asg-agent/python/share/zoneinfo, type: symlink, file_info: *link}
  - {src: root/units/, dst: /usr/lib/systemd/system/, type: tree}
  - {src: root/sysusers.conf, dst: /usr/lib/sysusers.d/etcd-asg-agent.conf, file_info: {mode: 0644}}
  - {src: root/polkit.rules, dst: /usr/share/polkit-1/rules.d/50-etcd-asg-agent.rules, file_info: {mode: 0644}}
  - {src: root/needrestart.conf, dst: /etc/needrestart/conf.d/etcd-asg-agent.conf, type: config|noreplace}
  - {src: root/doc/, dst: /usr/share/doc/etcd-asg-agent/, type: tree}
  - {src: root/man.1.gz, dst: /usr/share/man/man1/etcd-asg-agent.1.gz}
  - {src: root/completion.bash, dst: /usr/share/bash-completion/completions/etcd-asg-agent}
  - {src: root/completion.zsh, dst: /usr/share/zsh/vendor-completions/_etcd-asg-agent, packager: deb}
  - {src: root/completion.zsh, dst: /usr/share/zsh/site-functions/_etcd-asg-agent, packager: rpm}
  # rpm keeps an edited file without asking. dpkg would ask, so the .deb does not own the file: postinstall creates it.
  - {src: root/config.toml, dst: /etc/etcd-asg-agent/config.toml, type: config|noreplace, packager: rpm}
  - {dst: /etc/etcd-asg-agent, type: dir, packager: deb, file_info: {mode: 0755}}
