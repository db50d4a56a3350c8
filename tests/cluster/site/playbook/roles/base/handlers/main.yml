- name: note a change
  shell: echo changed >>/var/log/journal-changes

- name: begin a chain
  shell: echo first >>/var/log/chain
  notify: end the chain

- name: end the chain
  shell: echo second >>/var/log/chain
