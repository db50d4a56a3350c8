- name: restart ssh
  service: name=ssh state=restarted
