- include_vars: "{{ item }}"
  with_first_found:
    - "{{ ansible_facts.distribution }}.yml"
    - "{{ ansible_facts.os_family }}.yml"

- set_fact: { web_group: "{{ __web_group }}" }
  when: web_group is not defined

- include_tasks: "install-{{ ansible_os_family }}.yml"

- name: Make the root
  file: { path: "{{ web_root }}", state: directory, owner: root, group: "{{ web_group }}", mode: "u=rwx,g=rx,o=" }

- name: Add sites
  template:
    src: "{{ site.template | default(web_template) }}"
    dest: "{{ web_folder }}/{{ site.name }}.conf"
    mode: "0644"
  loop: "{{ web_sites }}"
  loop_control: { loop_var: site }
  when: site.state | default('present') == 'present'
  notify: reload nginx

- name: Remove sites
  file: path={{ web_folder }}/{{ item }} state=absent
  with_items:
    - default
    - "{{ web_sites | selectattr('state', 'defined') | map(attribute='name') | map('regex_replace', '$', '.conf') }}"
  notify: reload nginx

- name: Run nginx
  systemd: { name: nginx, state: started, enabled: true }
