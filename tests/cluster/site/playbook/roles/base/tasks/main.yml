- name: Greet
  copy: src=motd dest=/etc/motd mode=0644

- name: Add the service account
  user: { name: deploy, shell: /bin/bash, groups: adm, append: true }

- name: Add the operators
  ansible.builtin.user: { name: "{{ item }}", comment: "{{ item | capitalize }}" }
  loop: "{{ base_operators }}"

- name: Name the lab's hosts
  blockinfile:
    path: /etc/hosts
    create: true
    block: |
      10.77.0.1 m1.{{ domain }}

- name: Limit the journal
  community.general.ini_file:
    { path: /etc/systemd/journald.conf, section: Journal, option: SystemMaxUse, value: 64M }
  notify: note a change

- name: Let the operators open files
  community.general.pam_limits: { domain: ops, limit_type: soft, limit_item: nofile, value: 4096 }

- name: Give the service account a key
  ansible.posix.authorized_key:
    user: deploy
    key: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGRlcGxveWRlcGxveWRlcGxveWRlcGxveWRlcGxv deploy

- name: Raise the default mask
  replace: { path: /etc/login.defs, regexp: '^(UMASK\s+)\d+', replace: '\g<1>027' }

- name: Make a host id
  shell: echo {{ inventory_hostname }} >/etc/host-id creates=/etc/host-id

- name: Read the kernel
  command: uname -r
  register: base_kernel
  changed_when: false
  check_mode: false

- name: Note the kernel
  copy: { dest: /etc/kernel-seen, content: "{{ base_kernel.stdout }}" }

- name: List the domains in their order
  lineinfile: { path: /etc/search, line: "{{ item }}", create: true }
  loop: [zulu, alpha, mike]
  notify: begin a chain
