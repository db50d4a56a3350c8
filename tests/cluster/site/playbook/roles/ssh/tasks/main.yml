- name: Run sshd
  service: { name: ssh, state: started, enabled: yes }

- name: Configure sshd
  lineinfile:
    path: /etc/ssh/sshd_config
    regexp: '^#?{{ item.key }}\s'
    line: "{{ item.key }} {{ item.value }}"
    validate: sshd -t -f %s
    mode: 0600
  with_dict:
    PermitRootLogin: "{{ 'yes' if ssh_root_login else 'no' }}"
    Port: "{{ ssh_port }}"
  notify: restart ssh
