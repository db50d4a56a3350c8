- name: note a change
  shell: echo changed >>/var/log/journal-changes
