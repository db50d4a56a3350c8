//! BMCs as OpenIPMI's `ipmi_sim` simulates them, configured as ipmi_lan(5) and ipmi_sim_cmd(5) say.

use std::{fs, io, net::SocketAddr, ops::Range, path::Path};

use kraken_actors::ports;

/// What the simulator asks for each of its BMCs: a file is the machine's power.
const CHASSIS: &str = r#"file=${0%/*}/power$1 power=0
case "$2 $3" in
"get power") [ -e "$file" ] && read -r power <"$file"; echo "power:$power" ;;
"set power") echo "$4" >"$file" ;;
"set shutdown") echo 0 >"$file" ;;
esac
"#;
/// A temperature as a BMC describes it, `CPU`: as many degrees as its byte says.
const SENSOR: &str = "0 0 0x51 1 0x2e 0x20 0 1 3 1 0x67 0x88 1 1 0 0 0 0 0 0 0 1 0 0 1 0 0 0 0 0 \
                      0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0xc3 0x43 0x50 0x55";

/// One process of the simulator, which answers one request at a time.
#[derive(Debug)]
pub struct IpmiSim {
    /// Its arguments.
    pub args: Vec<String>,
    /// Where its BMCs listen, on loopback.
    pub addresses: Vec<SocketAddr>,
}

impl IpmiSim {
    /// The password of the user `admin`.
    pub const PASSWORD: &str = "hunter2";
    /// What the sensor of each machine says.
    pub const CELSIUS: u8 = 90;

    /// Writes its files into a folder. The machine of number N is on while `powerN` there says 1.
    pub fn write(folder: &Path, machines: Range<usize>) -> io::Result<Self> {
        let file =
            |name: &str| folder.join(format!("{name}{}", machines.start)).display().to_string();
        let [script, lan, emu, state] = ["chassis", "lan", "emu", "state"].map(file);
        let (password, celsius, none) = (Self::PASSWORD, Self::CELSIUS, "0".repeat(15));
        let (mut config, mut commands) =
            (vec!["name \"lab\"\n".to_owned()], vec!["mc_setbmc 0x20\n".to_owned()]);
        let mut addresses = Vec::new();
        for (machine, at) in machines.zip(0x20..) {
            let address = ports::free()?;
            let port = address.port();
            addresses.push(address);
            config.push(format!(
                "set_working_mc {at:#x}\n\
                 chassis_control \"exec /bin/sh {script} {machine}\"\n\
                 startlan 1\naddr 127.0.0.1 {port}\npriv_limit admin\n\
                 allowed_auths_admin none md2 md5 straight\n\
                 guid a123456789abcdefa123456789ab{machine:04x}\nendlan\n\
                 user 2 true \"admin\" \"{password}\" admin 10 none md2 md5 straight\n"
            ));
            commands.push(format!(
                "mc_add {at:#x} 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\n\
                 sensor_add {at:#x} 0 1 1 1\nmain_sdr_add {at:#x} {SENSOR}\n\
                 sensor_set_value {at:#x} 0 1 {celsius} 0\n\
                 sensor_set_event_support {at:#x} 0 1 enable scanning none {none} {none} {none} \
                 {none}\nmc_enable {at:#x}\n"
            ));
        }
        fs::write(&script, CHASSIS)?;
        fs::write(&lan, config.concat())?;
        fs::write(&emu, commands.concat())?;
        fs::create_dir(&state)?;
        let args = ["-c", &lan, "-f", &emu, "-s", &state, "-n"].map(str::to_owned).into();
        Ok(Self { args, addresses })
    }
}
