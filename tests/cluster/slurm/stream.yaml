# The site of stream.sh.
{ kind: node, name: ctl, labels: { cluster: lab, role: controller } }
---
{ kind: node, name: "c[1-2]", labels: { cluster: lab, role: compute } }
---
kind: profile
name: cluster
cfg:
  selector: cluster=lab
  node:
    users: { demo: { uid: 2000 } }
    files:
      slurm-conf:
        path: /etc/slurm/slurm.conf
        template: |
          ClusterName=lab
          SlurmctldHost=ctl
          SlurmUser=slurm
          StateSaveLocation=/var/lib/slurm/slurmctld
          SlurmdSpoolDir=/var/lib/slurm/slurmd
          SlurmctldLogFile=/var/log/slurm/slurmctld.log
          JobCompType=jobcomp/filetxt
          JobCompLoc=/var/log/slurm/jobs
          ProctrackType=proctrack/linuxproc
          MpiDefault=none
          MailProg=/bin/true
          GresTypes=gpu
          ReturnToService=0
          SchedulerParameters=sched_interval=1,batch_sched_delay=0
          SlurmctldParameters=power_save_interval=1,power_save_min_interval=1
          RebootProgram=/usr/sbin/reboot
          SuspendProgram=/srv/OFF
          ResumeProgram=/srv/ON
          SuspendTime=100000
          SuspendTimeout=20
          ResumeTimeout=60
          NodeName={{ nodes("role=compute") | fold }} CPUs=1 Gres=gpu:1
          PartitionName=batch Nodes=ALL Default=YES
---
kind: profile
name: controller
cfg:
  selector: role=controller
  node:
    units: { slurmctld: { restartOn: [files/slurm-conf] } }
---
kind: profile
name: machines
cfg:
  selector: cluster=lab,role!=controller
  node: { power: { driver: command }, physState: POWER_ON, runState: SYNC }
---
kind: profile
name: compute
cfg:
  selector: role=compute
  node:
    image: compute-1
    mounts: { data: { path: /data, device: /export, options: "bind,noauto", onLeave: REMOVE } }
    units: { slurmd: { restartOn: [files/slurm-conf] } }
    scheduler: { driver: slurm, healthCheck: [test, -e, /healthy] }
---
{ kind: policy, name: compute, cfg: { selector: role=compute, maxInFlight: "1", canary: 1 1s } }
